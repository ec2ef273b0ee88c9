//! Sends records while they are read: as lines, or as server-sent events
//! (<https://html.spec.whatwg.org/multipage/server-sent-events.html>). A slow client slows down its reader.

use std::time::Duration;

use bytes::Bytes;
use kalda_client::ConsumedRecord;
use kalda_inspect::reader::{End, Gap, ReadError, Step};
use kalda_web::Body;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::reader::Reading;
use crate::call::Reply;
use crate::failure::{Failure, code};
use crate::json;

/// How often events get a sign of life, for proxies.
const SIGN_EVERY: Duration = Duration::from_secs(5);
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
    pub(super) reading: Reading,
    pub(super) framing: Framing,
    /// How many more records the client wants.
    pub(super) left: usize,
    pub(super) login_ends: Option<Instant>,
    /// The first gap, which the last line names.
    pub(super) lacks: Option<Gap>,
}

impl Stream {
    /// Responds to a browser that connects again. It does so after each end of a stream, and never after another
    /// status than 200: <https://html.spec.whatwg.org/multipage/server-sent-events.html#fail-the-connection>.
    pub(super) async fn resume(opened: Result<Self, Failure>) -> Reply {
        let reply = match opened {
            Ok(stream) if stream.reading.reader.is_at_end() => return json::no_content(),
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
        let first = self.reading.reader.next(FIRST_WAIT).await?;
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
        mut step: Step,
        out: &mut Vec<u8>,
        parts: &mpsc::Sender<Bytes>,
    ) -> Result<(), Failure> {
        // A browser that loses the connection before the first record must not start at a later end.
        self.write_id("retry: 1000\n", out);
        let mut sign_at = Instant::now() + SIGN_EVERY;
        loop {
            let mut records = match step {
                Step::Records(records) => records,
                Step::Missing(gap) => self.on_gap(gap, out).map(|()| Vec::new())?,
                Step::End => Vec::new(),
            };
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
            self.reading.pass_all();
            if self.left == 0 || self.reading.reader.is_at_end() {
                return self.lacks.take().map_or(Ok(()), |gap| Err(ReadError::from(gap).into()));
            }
            if Instant::now() >= sign_at {
                self.write_id("", out);
                sign_at = Instant::now() + SIGN_EVERY;
            }
            step = self.reading.reader.next(sign_at - Instant::now()).await?;
            if self.login_ends.is_some_and(|end| Instant::now() >= end) {
                return Err(Failure::login_ended());
            }
        }
    }

    fn on_gap(&mut self, gap: Gap, out: &mut Vec<u8>) -> Result<(), Failure> {
        match self.framing {
            Framing::Events => {
                // A browser that connects again continues behind the gap.
                self.reading.pass_all();
                let failure = Failure::from(ReadError::from(gap));
                self.write_id(&format!("{FAILURE}{}\n", failure.json()), out);
            }
            // These lines have no other end at which the client would learn of it.
            Framing::Lines if self.reading.reader.selection().end == End::Never => {
                return Err(ReadError::from(gap).into());
            }
            Framing::Lines => _ = self.lacks.get_or_insert(gap),
        }
        Ok(())
    }

    async fn write(&mut self, record: &ConsumedRecord, out: &mut Vec<u8>) -> Result<(), Failure> {
        if self.framing == Framing::Events {
            out.extend_from_slice(b"data: ");
        }
        self.reading.decoder().write(record, out).await?;
        self.reading.pass(record);
        match self.framing {
            Framing::Events => self.write_id("\n", out),
            Framing::Lines => out.push(b'\n'),
        }
        Ok(())
    }

    /// Ends an event. Without data, a browser only notes the id.
    fn write_id(&self, before: &str, out: &mut Vec<u8>) {
        if self.framing == Framing::Events {
            out.extend_from_slice(format!("{before}id: {}\n\n", self.reading.position).as_bytes());
        }
    }
}

async fn flush(out: &mut Vec<u8>, parts: &mpsc::Sender<Bytes>) {
    if !out.is_empty() {
        // The task ends when it sees that the client has left.
        let _closed = parts.send(std::mem::take(out).into()).await;
    }
}
