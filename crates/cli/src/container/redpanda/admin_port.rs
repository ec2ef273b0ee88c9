//! The port of Redpanda's admin API. Kalda has no such API, but Testcontainers for Go waits until the port
//! responds with 404 (<https://github.com/testcontainers/testcontainers-go/tree/main/modules/redpanda>).

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

const HEAD_BYTES_MAX: u64 = 16 << 10;
const SILENCE_MAX: Duration = Duration::from_secs(1);
const BODY: &str =
    r#"{"code":404,"message":"This is Kalda, which does not have Redpanda's admin API."}"#;

/// Responds on a thread of its own until the process ends.
pub(super) fn serve(address: &str) -> io::Result<()> {
    let socket = TcpListener::bind(address)?;
    // A client that misbehaves gets no response.
    let run = move || socket.incoming().map_while(Result::ok).for_each(|it| drop(respond(&it)));
    std::thread::Builder::new().name("kalda-admin".to_owned()).spawn(run).map(drop)
}

fn respond(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    for line in BufReader::new(stream.take(HEAD_BYTES_MAX)).lines() {
        if line?.is_empty() {
            break;
        }
    }
    let head = "HTTP/1.1 404 Not Found\r\nContent-Type: application/json\r\nConnection: close";
    stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{BODY}", BODY.len()).as_bytes())
}
