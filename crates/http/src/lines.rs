//! `POST /topics/{topic}/records`: each line of a body of any size becomes a record.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kalda_client::Record;
use kalda_inspect::schemas::{Style, Wanted, Writer};
use serde_json::{Value, json};

use crate::call::{Call, Reply};
use crate::failure::{Failure, code};
use crate::split::{Splitter, Unit};
use crate::writing::{Destination, Sent};
use crate::{formats, json};

/// What curl sends by default.
pub(crate) const FORM: &str = "application/x-www-form-urlencoded";
pub(crate) const JSON_LINES: [&str; 2] = ["application/x-ndjson", "application/jsonl"];
/// The most records that wait for the leader's response.
const SENT_MAX: usize = 20_000;

/// How a line becomes a record.
struct Rules {
    partition: Option<i32>,
    separator: Option<String>,
    writer: Option<Writer>,
    is_json: bool,
    /// The path is also that of v2, and the client did not choose the type.
    may_be_v2: bool,
}

/// What became of the lines so far.
#[derive(Default)]
struct Tally {
    stored: u64,
    /// The first and the last offset, by partition.
    offsets: BTreeMap<i32, (i64, i64)>,
    /// The first line that is not stored.
    failed: Option<(u64, Failure)>,
}

pub(crate) async fn produce(mut call: Call<'_>) -> Reply {
    let rules = Rules::of(&call).await?;
    let destination = Destination::open(&call, rules.partition.as_slice()).await?;
    let mut splitter = Splitter::new(Unit::Line);
    let (mut tally, mut waiting) = (Tally::default(), VecDeque::new());
    for number in 1_u64.. {
        let Some(line) = call.upload.piece(&mut splitter).await.transpose() else { break };
        let sent = match line.and_then(|line| rules.record(number, line)) {
            Ok(None) => continue,
            Ok(Some(record)) => destination.send(record).await,
            Err(failure) => Err(failure),
        };
        let is_refused = sent.is_err();
        waiting.push_back((number, sent));
        // The first record goes alone, so that a slow stream learns of a missing right at once.
        if (waiting.len() > SENT_MAX || tally.stored == 0)
            && let Some(oldest) = waiting.pop_front()
        {
            tally.add(&destination, oldest).await;
        }
        if is_refused || tally.failed.is_some() {
            break;
        }
    }
    for line in waiting {
        tally.add(&destination, line).await;
    }
    tally.reply()
}

impl Rules {
    async fn of(call: &Call<'_>) -> Result<Self, Failure> {
        call.refuse_other_parameters(&["partition", "key.separator", "schema"])?;
        let kind = call.content_type();
        if kind.starts_with("multipart/") || kind.ends_with(".v2+json") {
            let why = "This path takes a record per line, as from `curl --data-binary @FILE`.";
            return Err(Failure::new(code::WRONG_TYPE, why));
        }
        let wanted = match call.text("schema") {
            Some("latest") => Some(Wanted::Latest),
            _ => call.parsed("schema")?.map(Wanted::Id),
        };
        let subject = format!("{}-value", call.name("topic"));
        Ok(Self {
            partition: call.number("partition")?.or(call.parsed("partition")?),
            separator: call.text("key.separator").map(str::to_owned),
            writer: match wanted {
                Some(wanted) => Some(call.account.schemas.writer(&subject, wanted).await?),
                None => None,
            },
            is_json: kind == json::TYPE || JSON_LINES.contains(&kind.as_str()),
            may_be_v2: kind == FORM && !call.head.uri.path().ends_with("/records"),
        })
    }

    /// `None` for an empty line.
    fn record(&self, number: u64, mut line: Bytes) -> Result<Option<Record>, Failure> {
        if line.trim_ascii().is_empty() {
            return Ok(None);
        }
        if number == 1 && self.may_be_v2 && begins_like_v2(&line) {
            let why = "This looks like a request of v2, which needs a Content-Type such as \
                       application/vnd.kafka.json.v2+json. For a record per line, use text/plain.";
            return Err(Failure::new(code::WRONG_TYPE, why));
        }
        let mut key = None;
        if let Some(separator) = &self.separator {
            let at = memchr::memmem::find(&line, separator.as_bytes());
            let at = at.ok_or_else(|| Failure::new(code::INVALID, "key.separator is missing."))?;
            key = Some(line.split_to(at + separator.len()).slice(..at));
        }
        if let Some(writer) = &self.writer {
            line = formats::with_schema(writer, &line, Style::Readable)?;
        } else if self.is_json && !str::from_utf8(&line).is_ok_and(json::is_valid) {
            return Err(Failure::new(code::MALFORMED, "The line is not one JSON value in UTF-8."));
        }
        Ok(Some(Record { partition: self.partition, key, value: Some(line), ..Record::default() }))
    }
}

fn begins_like_v2(line: &[u8]) -> bool {
    let Some(rest) = line.trim_ascii().strip_prefix(b"{") else { return false };
    let fields: [&[u8]; 3] = [b"\"records\"", b"\"key_schema", b"\"value_schema"];
    rest.is_empty() || fields.iter().any(|field| rest.trim_ascii_start().starts_with(field))
}

impl Tally {
    async fn add(&mut self, destination: &Destination, (number, sent): (u64, Sent)) {
        match destination.stored(sent).await {
            Ok(stored) => {
                self.stored += 1;
                if let Some(offset) = stored.offset {
                    self.offsets.entry(stored.partition.partition).or_insert((offset, offset)).1 =
                        offset;
                }
            }
            Err(failure) => {
                self.failed.get_or_insert((number, failure));
            }
        }
    }

    fn reply(self) -> Reply {
        if let Some((line, failure)) = self.failed {
            let failure = failure.at(format_args!("line {line}"));
            let mut body = failure.json();
            (body["line"], body["records"]) = (line.into(), self.stored.into());
            return Ok(json::response(failure.status(), &body));
        }
        let offsets = self.offsets.iter().map(|(partition, (first, last))| {
            json!({ "partition": partition, "first_offset": first, "last_offset": last })
        });
        json::ok(&json!({ "records": self.stored, "partitions": offsets.collect::<Value>() }))
    }
}
