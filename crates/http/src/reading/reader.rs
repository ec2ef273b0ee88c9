//! The reader that a request describes, and the position of its client.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::ConsumedRecord;
use kalda_inspect::RecordFilter;
use kalda_inspect::reader::{End, Position, ReadError, Reader, Selection, Start};
use tokio::sync::OwnedSemaphorePermit;

use crate::accounts::Account;
use crate::call::{Call, invalid};
use crate::failure::{Failure, code};
use crate::formats::{self, Decoder, Format};

/// A client can ask again, so a request waits only briefly for a leader or a transaction.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Reading {
    pub(super) reader: Reader,
    /// Behind the records that the client gets.
    pub(super) position: Position,
    account: Rc<Account>,
    format: Option<Format>,
    _place: OwnedSemaphorePermit,
}

/// The start that the request names.
fn start(call: &Call<'_>) -> Result<Option<Start>, Failure> {
    // A browser repeats the first URL, and adds the header.
    let event = call.header("last-event-id").filter(|id| !id.is_empty());
    if let Some(text) = event.or(call.text("position")) {
        return Ok(Some(Start::Position(text.parse().map_err(|_| invalid("position", text))?)));
    }
    Ok(match (call.text("offset"), call.text("timestamp")) {
        (Some(_), Some(_)) => {
            return Err(Failure::new(code::MALFORMED, "Give offset or timestamp, not both."));
        }
        (Some("earliest"), _) | (_, Some(_)) => Some(Start::Beginning),
        (Some("latest"), _) => Some(Start::BeforeEnd(0)),
        _ => call.parsed::<i64>("offset")?.map(|offset| match offset {
            ..0 => Start::BeforeEnd(offset.saturating_neg()),
            _ => Start::Offset(offset),
        }),
    })
}

impl Reading {
    pub(super) async fn open(
        call: &Call<'_>,
        follows: bool,
        format: Option<Format>,
    ) -> Result<Self, Failure> {
        let filter = RecordFilter::parse(call.text("q").unwrap_or_default());
        let (start_default, end) =
            if follows { (Start::BeforeEnd(0), End::Never) } else { (Start::Beginning, End::Now) };
        // The plus of a time zone arrives as a blank.
        let since = call.text("timestamp").map(|time| formats::timestamp(&time.replace(' ', "+")));
        let selection = Selection {
            isolation_level: None,
            topic: call.name("topic").to_owned(),
            partition: call.number("partition")?.or(call.parsed("partition")?),
            start: start(call)?.unwrap_or(start_default),
            end,
            since_ms: since.transpose()?,
            until_ms: None,
            keys: call.text("key").into(),
            filter: filter.map_err(|why| Failure::new(code::MALFORMED, why).at("q"))?,
            schemas: Arc::clone(&call.account.schemas),
            loads_schemas: format.is_none(),
            patience: PATIENCE,
        };
        let place = call.api.readers.clone().try_acquire_owned();
        let place =
            place.map_err(|_| Failure::new(code::TOO_MANY, "http.max.readers is reached."))?;
        let client = call.account.another(&[
            ("isolation.level", call.text("isolation.level").unwrap_or("read_committed")),
            ("fetch.max.bytes", "1048576"),
            ("max.poll.records", "1000"),
        ])?;
        let reader = Reader::open(&client, selection).await?;
        let (position, account) = (reader.position().clone(), Rc::clone(&call.account));
        Ok(Self { reader, position, account, format, _place: place })
    }

    /// The client gets this record.
    pub(super) fn pass(&mut self, record: &ConsumedRecord) {
        self.position.offsets.insert(record.partition.partition, record.offset.0 + 1);
    }

    /// The client gets all that the reader has returned.
    pub(super) fn pass_all(&mut self) {
        self.position.clone_from(self.reader.position());
    }

    pub(super) fn decoder(&self) -> Decoder<'_> {
        Decoder { format: self.format, schemas: &self.account.schemas }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoTopic(_) => Self::new(code::NO_TOPIC, "Topic not found."),
            ReadError::NoPartition { .. } => Self::no_partition(),
            ReadError::Missing(_) => Self::new(code::INCOMPLETE, format_args!("{error}.")),
            ReadError::Client(error) => error.into(),
        }
    }
}
