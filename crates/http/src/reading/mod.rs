//! `GET /topics/{topic}/records`: reads without a session or a group. The node keeps nothing between
//! two requests.

mod reader;
mod stream;

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderValue;
use kalda_client::ConsumedRecord;
use kalda_inspect::reader::{Gap, Step};
use kalda_net::memory::Budget;
use tokio::time::Instant;

pub use kalda_inspect::reader::Position;

use crate::call::{self, Call, Reply, invalid};
use crate::failure::{Failure, code};
use crate::formats::{Decoder, Format};
use crate::{json, lines};
use reader::Reading;
use stream::{Framing, Stream};

/// The largest array of records, unless its first record is larger.
pub(crate) const PAGE_BYTES_MAX: usize = 8 << 20;
/// An array may have this size even if the readers have used up their memory.
const PAGE_BYTES_MIN: usize = 64 << 10;
/// How long a request for an array may search or wait.
pub(crate) const PAGE_TIME_MAX: Duration = Duration::from_secs(30);
const PAGE_RECORDS_DEFAULT: usize = 100;
/// Proxies limit the size of headers.
const GAPS_NAMED_MAX: usize = 10;

pub(crate) const PARAMETERS: &[&str] = &[
    "partition",
    "offset",
    "timestamp",
    "position",
    "limit",
    "max_bytes",
    "timeout",
    "follow",
    "format",
    "q",
    "key",
    "last",
    "isolation.level",
];

pub(crate) async fn respond(call: Call<'_>) -> Reply {
    call.refuse_other_parameters(PARAMETERS)?;
    let framing = call::accepted(call.head).find_map(|kind| match kind {
        "text/event-stream" => Some(Framing::Events),
        _ => lines::JSON_LINES.contains(&kind).then_some(Framing::Lines),
    });
    let follows = call.parsed("follow")?.unwrap_or(framing == Some(Framing::Events));
    let accepted = call::accepted(call.head).find_map(Format::named);
    let format = match call.text("format") {
        Some(name) => Some(Format::named(name).ok_or_else(|| invalid("format", name))?),
        None => accepted,
    };
    if let Some(count) = call.parsed::<NonZeroUsize>("last")? {
        let kind = accepted.map_or(json::TYPE, Format::content_type);
        return Ok(json::typed(kind, Box::pin(last(&call, count.get(), format)).await?.into()));
    }
    let limit = call.parsed("limit")?.map(NonZeroUsize::get);
    let open = Box::pin(Reading::open(&call, follows, format));
    if let Some(framing) = framing.or(follows.then_some(Framing::Lines)) {
        let (left, login_ends) = (limit.unwrap_or(usize::MAX), call.sender.login_ends);
        let stream =
            open.await.map(|reading| Stream { reading, framing, left, login_ends, lacks: None });
        return match framing == Framing::Events && call.header("last-event-id").is_some() {
            true => Stream::resume(stream).await,
            false => stream?.respond().await,
        };
    }
    let mut reading = open.await?;
    let mut page = Page::of(&call)?;
    page.left = limit.unwrap_or(PAGE_RECORDS_DEFAULT);
    let wait = Duration::from_millis(call.parsed("timeout")?.unwrap_or(0)).min(PAGE_TIME_MAX);
    let mut gaps = Vec::new();
    let end = fill(&mut page, &mut reading, wait, &mut gaps).await?;
    let mut response =
        json::typed(accepted.map_or(json::TYPE, Format::content_type), page.finish().into());
    let position = HeaderValue::try_from(reading.position.to_string());
    response
        .headers_mut()
        .insert("kalda-position", position.expect("it has letters, digits and punctuation"));
    // The position is behind the gaps that the reader has not returned yet, too.
    gaps.extend(
        reading.reader.stop().into_iter().filter(|gap| !matches!(gap, Gap::Stopped { .. })),
    );
    let end = if gaps.is_empty() { end } else { "incomplete" };
    response.headers_mut().insert("kalda-end", HeaderValue::from_static(end));
    for gap in gaps.iter().take(GAPS_NAMED_MAX) {
        // The text can quote a registry.
        let text = HeaderValue::try_from(gap.to_string().escape_default().to_string());
        response.headers_mut().append("kalda-missing", text.expect("it is escaped"));
    }
    Ok(response)
}

/// The newest records of a key as one array, the oldest first.
async fn last(call: &Call<'_>, count: usize, format: Option<Format>) -> Result<Vec<u8>, Failure> {
    let other = ["limit", "max_bytes", "timeout", "follow", "q"];
    if call.text("key").is_none() || other.iter().any(|name| call.text(name).is_some()) {
        let text = format!("last needs key, and takes none of {}.", other.join(", "));
        return Err(Failure::new(code::MALFORMED, text));
    }
    let reading = Reading::open(call, false, format).await?;
    let late = |_| Failure::new(code::TRY_AGAIN, "The search took too long.");
    let last = tokio::time::timeout(PAGE_TIME_MAX, reading.reader.last(count, PAGE_BYTES_MAX));
    let (records, schemas) = (last.await.map_err(late)??, &call.account.schemas);
    let mut text = vec![b'['];
    for (index, record) in records.iter().enumerate() {
        text.extend((index > 0).then_some(b','));
        Decoder { format, schemas }.write(record, &mut text).await?;
    }
    text.push(b']');
    Ok(text)
}

/// Reads to the end of the topic. Only if nothing is found, it waits for new records. Returns why it ended.
async fn fill(
    page: &mut Page,
    reading: &mut Reading,
    wait: Duration,
    gaps: &mut Vec<Gap>,
) -> Result<&'static str, Failure> {
    let begun = Instant::now();
    let mut is_waiting = false;
    loop {
        if is_waiting || reading.reader.is_at_end() {
            if !page.is_empty() || !gaps.is_empty() || begun.elapsed() >= wait {
                return Ok("complete");
            }
            if !std::mem::replace(&mut is_waiting, true) {
                reading.reader.follow()?;
            }
        } else if begun.elapsed() >= PAGE_TIME_MAX {
            return Ok("budget");
        }
        let time = if is_waiting { wait } else { PAGE_TIME_MAX };
        match reading.reader.next(time.saturating_sub(begun.elapsed())).await? {
            Step::Records(records) => {
                let taken = page.add(&records, reading.decoder()).await?;
                if taken < records.len() {
                    records[..taken].iter().for_each(|record| reading.pass(record));
                    return Ok("limit");
                }
            }
            Step::Missing(gap) => gaps.push(gap),
            Step::End => {}
        }
        reading.pass_all();
        if page.left == 0 && !reading.reader.is_at_end() {
            return Ok("limit");
        }
    }
}

/// A JSON array of records that is being filled.
pub(crate) struct Page {
    text: Vec<u8>,
    bytes_max: usize,
    /// How many more records the client wants.
    left: usize,
    memory: Arc<Budget>,
}

impl Page {
    pub(crate) fn of(call: &Call<'_>) -> Result<Self, Failure> {
        // Clients of the REST proxy send -1 for no limit.
        let wanted = call.parsed::<i64>("max_bytes")?.filter(|bytes| *bytes > 0);
        let bytes_max = wanted.map_or(PAGE_BYTES_MAX, |bytes| PAGE_BYTES_MAX.min(bytes as usize));
        let memory = Arc::clone(call.api.node.memory());
        Ok(Self { text: Vec::new(), bytes_max, left: usize::MAX, memory })
    }

    /// Returns how many of the records it took. The first always fits, or the client would never get
    /// past it. A record in another format is an error only if it is the first.
    pub(crate) async fn add(
        &mut self,
        records: &[ConsumedRecord],
        decoder: Decoder<'_>,
    ) -> Result<usize, Failure> {
        let mut taken = 0;
        for record in records.iter().take(self.left) {
            let len = self.text.len();
            self.text.push(if len == 0 { b'[' } else { b',' });
            let written = decoder.write(record, &mut self.text).await;
            let is_full = self.text.len() >= self.bytes_max
                || len >= PAGE_BYTES_MIN && self.memory.is_overdrawn();
            if len > 0 && (written.is_err() || is_full) {
                self.text.truncate(len);
                break;
            }
            written?;
            taken += 1;
        }
        self.left -= taken;
        Ok(taken)
    }

    fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// The text counts against the budget until the client has read it.
    pub(crate) fn finish(mut self) -> Bytes {
        self.text.extend_from_slice(if self.is_empty() { b"[]" } else { b"]" });
        self.memory.charge(self.text.len()).attach(self.text.into())
    }
}
