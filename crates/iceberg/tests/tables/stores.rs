//! Stores that differ from S3, or are slow.

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError, Object, Pending, Upload};
use tokio::sync::{Mutex, Notify};

use super::*;

#[derive(Debug, Default)]
struct Odd {
    bucket: MemoryBucket,
    /// Its response to every conditional write.
    on_create: Option<Result<(), BucketError>>,
    hadoop_url: Option<String>,
    /// Reads wait while a test holds it.
    gate: Mutex<()>,
    reads: Notify,
}

impl Bucket for Odd {
    fn hadoop_url(&self) -> Option<String> {
        self.hadoop_url.clone()
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        match self.on_create.clone() {
            Some(response) => Box::pin(async move {
                response?;
                self.put(key, content).await
            }),
            None => self.bucket.create(key, content),
        }
    }

    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        Box::pin(async move {
            self.reads.notify_one();
            drop(self.gate.lock().await);
            self.bucket.read(key).await
        })
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.bucket.put(key, content)
    }

    fn read_range<'a>(&'a self, key: &'a str, range: std::ops::Range<u64>) -> Pending<'a, Bytes> {
        self.bucket.read_range(key, range)
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.bucket.size(key)
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        self.bucket.upload(key)
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        self.bucket.list(prefix)
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.bucket.delete(key)
    }
}

fn warehouse(store: impl Into<Arc<Odd>>) -> Warehouse {
    let store: Arc<Odd> = store.into();
    Warehouse::new(store, "s3://lake/of", None, Environment::default())
}

#[tokio::test]
async fn a_writer_that_its_successor_overtakes_pauses_nothing() {
    let scene = Scene::new().await;
    let store = Arc::new(Odd { bucket: scene.bucket.clone(), ..Odd::default() });
    let (slow, writer, held) =
        (warehouse(Arc::clone(&store)), scene.writer(), store.gate.lock().await);
    let successor = async {
        store.reads.notified().await;
        scene.write(0, "a").await;
        scene.turn().await.unwrap();
        drop(held);
    };
    assert_eq!(
        tokio::join!(writer.turn(&slow, &scene.wish), successor).0,
        Ok(Progress { rows: 0, lag: 0 })
    );
}

#[tokio::test]
async fn a_store_without_conditional_writes_gets_no_table_from_a_cluster() {
    let scene = Scene::new().await;
    let store = |response| warehouse(Odd { on_create: Some(response), ..Odd::default() });
    for response in [
        Ok(()),
        Err(BucketError::Refused("403".into())),
        Err(BucketError::Unconditional("501".into())),
    ] {
        let error = scene.writer().turn(&store(response), &scene.wish).await.unwrap_err();
        assert!(error.to_string().ends_with("or set iceberg.catalog.uri"), "{error}");
    }
    scene.writer().turn(&store(Ok(())).unshared(), &scene.wish).await.unwrap();
}

#[tokio::test]
async fn a_table_keeps_the_spelling_of_the_store_with_which_it_began() {
    let scene = Scene::new().await;
    let hadoop_url = Some("abfss://lake@a.dfs.example/of".to_owned());
    for (first, other) in [(None, "abfss:"), (hadoop_url.clone(), "s3://l")] {
        let bucket = MemoryBucket::new();
        for hadoop_url in [first, hadoop_url.clone()] {
            let store = warehouse(Odd { bucket: bucket.clone(), hadoop_url, ..Odd::default() });
            scene.write(0, "a").await;
            scene.writer().turn(&store, &scene.wish).await.unwrap();
        }
        assert!(bucket.objects().values().all(|it| !String::from_utf8_lossy(it).contains(other)));
    }
}
