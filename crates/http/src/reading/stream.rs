//! Sends records while they are read: as lines, or as server-sent events
//! (<https://html.spec.whatwg.org/multipage/server-sent-events.html>). A slow client slows down its reader.

use std::time::Duration;

use bytes::Bytes;
use kalda_client::ConsumedRecord;
use kalda_web::Body;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::reader::Reader;
use crate::call::Reply;
use crate::failure::{Failure, code};
use crate::json;

/// How often a stream looks for new partitions. Events also get a sign of life, for proxies.
const REFRESH_EVERY: Duration = Duration::from_secs(5);
/// How long the head of the response waits for an error of the first fetch, such as a missing right.
const FIRST_WAIT: Duration = Duration::from_millis(100);
const PART_BYTES: usize = 64 << 10;
const EVENTS: &str = "text/event-stream";
const FAILURE: &str = "event: failure\ndata: ";

/// What surrounds a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Framing {
    Lines,
    Events,
}

pub(super) struct Stream {
    pub(super) reader: Reader,
    pub(super) framing: Framing,
    /// How many more records the client wants.
    pub(super) left: usize,
    pub(super) login_ends: Option<Instant>,
}

impl Stream {
    /// Responds to a browser that connects again. It does so after each end of a stream, and never after another
    /// status than 200: <https://html.spec.whatwg.org/multipage/server-sent-events.html#fail-the-connection>.
    pub(super) async fn resume(opened: Result<Self, Failure>) -> Reply {
        let reply = match opened {
            Ok(stream) if stream.reader.is_complete() => return json::no_content(),
            Ok(stream) => stream.respond().await,
            Err(failure) => Err(failure),
        };
        match reply {
            Err(failure) if matches!(failure.code, code::TOO_MANY | code::TRY_AGAIN) => {
                let event = format!("{FAILURE}{}\n\n", failure.json());
                Ok(json::typed(EVENTS, event.into_bytes().into()))
            }
            other => other,
        }
    }

    pub(super) async fn respond(mut self) -> Reply {
        let first = self.reader.poll(FIRST_WAIT).await?;
        let (parts, body) = mpsc::channel(2);
        let (kind, before, after) = match self.framing {
            Framing::Lines => ("application/x-ndjson", "", "\n"),
            Framing::Events => (EVENTS, FAILURE, "\n\n"),
        };
        tokio::task::spawn_local(async move {
            let mut out = Vec::new();
            tokio::select! {
                () = parts.closed() => {}
                ended = self.run(first, &mut out, &parts) => if let Err(failure) = ended {
                    out.extend(format!("{before}{}{after}", failure.json()).bytes());
                    flush(&mut out, &parts).await;
                }
            }
        });
        let mut response = json::typed(kind, Body::stream(body));
        // Otherwise nginx holds records back until its buffer is full.
        response
            .headers_mut()
            .insert("x-accel-buffering", hyper::header::HeaderValue::from_static("no"));
        Ok(response)
    }

    async fn run(
        &mut self,
        mut records: Vec<ConsumedRecord>,
        out: &mut Vec<u8>,
        parts: &mpsc::Sender<Bytes>,
    ) -> Result<(), Failure> {
        // A browser that loses the connection before the first record must not start at a later end.
        self.write_id("retry: 1000\n", out);
        let mut refresh_at = Instant::now() + REFRESH_EVERY;
        loop {
            records.truncate(self.left);
            self.left -= records.len();
            for record in &records {
                let len = out.len();
                self.write(record, out).await.inspect_err(|_| out.truncate(len))?;
                if out.len() >= PART_BYTES {
                    flush(out, parts).await;
                }
            }
            flush(out, parts).await;
            self.reader.pass_all();
            if self.left == 0 || self.reader.is_complete() {
                return Ok(());
            }
            if Instant::now() >= refresh_at {
                self.reader.refresh().await?;
                self.write_id("", out);
                refresh_at = Instant::now() + REFRESH_EVERY;
            }
            records = self.reader.poll(refresh_at - Instant::now()).await?;
            if self.login_ends.is_some_and(|end| Instant::now() >= end) {
                return Err(Failure::login_ended());
            }
        }
    }

    async fn write(&mut self, record: &ConsumedRecord, out: &mut Vec<u8>) -> Result<(), Failure> {
        if self.framing == Framing::Events {
            out.extend_from_slice(b"data: ");
        }
        self.reader.decoder().write(record, out).await?;
        self.reader.pass(record);
        match self.framing {
            Framing::Events => self.write_id("\n", out),
            Framing::Lines => out.push(b'\n'),
        }
        Ok(())
    }

    /// Ends an event. Without data, a browser only notes the id.
    fn write_id(&self, before: &str, out: &mut Vec<u8>) {
        if self.framing == Framing::Events {
            out.extend_from_slice(format!("{before}id: {}\n\n", self.reader.position).as_bytes());
        }
    }
}

async fn flush(out: &mut Vec<u8>, parts: &mpsc::Sender<Bytes>) {
    if !out.is_empty() {
        // The task ends when it sees that the client has left.
        let _closed = parts.send(std::mem::take(out).into()).await;
    }
}
