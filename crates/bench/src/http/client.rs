//! A blocking HTTP/1.1 client, which costs little beside the server that it measures.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::Outcome;

const SILENCE_MAX: Duration = Duration::from_secs(60);

/// A connection that stays open.
pub(crate) struct Http {
    stream: BufReader<TcpStream>,
    address: SocketAddr,
}

impl Http {
    pub(crate) fn open(address: SocketAddr) -> Outcome<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        Ok(Self { stream: BufReader::new(stream), address })
    }

    /// Sends a request such as `GET /topics`. `kind` is the type of its body, or without one the type
    /// of the response. Any status but success is an error.
    pub(crate) fn call(&mut self, request: &str, kind: &str, body: &str) -> Outcome<String> {
        let header = if body.is_empty() { "Accept" } else { "Content-Type" };
        let (host, len) = (self.address, body.len());
        let text = format!(
            "{request} HTTP/1.1\r\nHost: {host}\r\n{header}: {kind}\r\nContent-Length: {len}\r\n\r\n{body}"
        );
        self.stream.get_mut().write_all(text.as_bytes())?;
        let (status, body) = (self.line()?, self.rest()?);
        match status.starts_with("HTTP/1.1 2") {
            true => Ok(body),
            false => Err(format!("{request}: {status} {body}").into()),
        }
    }

    /// Reads the headers, and returns the body.
    fn rest(&mut self) -> Outcome<String> {
        let (mut len, mut has_chunks, mut body) = (0, false, Vec::new());
        while let Some((name, value)) = self.line()?.to_ascii_lowercase().split_once(':') {
            has_chunks |= name == "transfer-encoding";
            if name == "content-length" {
                len = value.trim().parse()?;
            }
        }
        (&mut self.stream).take(len).read_to_end(&mut body)?;
        while has_chunks {
            let len = u64::from_str_radix(&self.line()?, 16)?;
            has_chunks = (&mut self.stream).take(len).read_to_end(&mut body)? > 0;
            self.line()?;
        }
        Ok(String::from_utf8(body)?)
    }

    fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        match self.stream.read_line(&mut line)? {
            0 => Err("the server closed the connection".into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }
}
