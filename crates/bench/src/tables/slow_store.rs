//! As much of S3 as tables need, in memory, with a delay for each request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep};

use crate::Outcome;

pub(super) const DELAY: Duration = Duration::from_millis(30);

#[derive(Default)]
pub(super) struct SlowStore {
    objects: BTreeMap<String, Vec<u8>>,
    /// By the folder of each table's metadata.
    pub(super) tables: BTreeMap<String, Appends>,
}

/// The commits of one table that have moved its positions.
#[derive(Default)]
pub(super) struct Appends {
    positions: serde_json::Value,
    pub(super) times: Vec<Instant>,
}

/// Serves the bucket `lake`.
pub(super) async fn serve(listener: TcpListener, store: Arc<Mutex<SlowStore>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let (mut stream, store) = (BufReader::new(stream), Arc::clone(&store));
        tokio::spawn(async move { while exchange(&mut stream, &store).await.is_ok() {} });
    }
}

async fn exchange(stream: &mut BufReader<TcpStream>, store: &Mutex<SlowStore>) -> Outcome<()> {
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let mut words = head.split(' ');
    let (method, target) = words.next().zip(words.next()).ok_or("the connection has ended")?;
    let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    sleep(DELAY).await;
    let (status, body) = store.lock().expect("nothing panics").respond(method, target, body);
    let head = format!("HTTP/1.1 {status} -\r\netag: 1\r\ncontent-length: {}\r\n\r\n", body.len());
    Ok(stream.write_all(&[head.as_bytes(), &body].concat()).await?)
}

impl SlowStore {
    fn respond(&mut self, method: &str, target: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        if let Some(prefix) = target.split(['?', '&']).find_map(|it| it.strip_prefix("prefix=")) {
            return (200, self.list(&prefix.replace("%2F", "/")).into_bytes());
        }
        let key = target.trim_start_matches("/lake/");
        match (method, self.objects.get(key)) {
            ("PUT", _) => self.put(key, body),
            ("DELETE", _) => _ = self.objects.remove(key),
            (_, Some(content)) => return (200, content.clone()),
            (_, None) => return (404, b"<Error><Code>NoSuchKey</Code></Error>".to_vec()),
        }
        (200, Vec::new())
    }

    fn put(&mut self, key: &str, body: Vec<u8>) {
        if let Some((folder, _)) = key.rsplit_once('/').filter(|_| key.ends_with(".json")) {
            let mut metadata: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            let positions = metadata["properties"]["kalda.positions"].take();
            let table = self.tables.entry(folder.to_owned()).or_default();
            table.times.extend((positions != table.positions).then(Instant::now));
            table.positions = positions;
        }
        self.objects.insert(key.to_owned(), body);
    }

    fn list(&self, prefix: &str) -> String {
        let found =
            self.objects.range(prefix.to_owned()..).take_while(|it| it.0.starts_with(prefix));
        let items = String::from_iter(found.map(|(key, content)| {
            let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            format!("<Contents><Key>{key}</Key><Size>{}</Size>{time}</Contents>", content.len())
        }));
        format!("<ListBucketResult>{items}</ListBucketResult>")
    }
}
