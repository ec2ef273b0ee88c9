//! `topic resend`: copies selected records to the same or another topic, edited if wanted.

use bytes::Bytes;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Client, ConsumedRecord, Properties, Record};
use kalda_inspect::RecordFilter;
use kalda_inspect::reader::{End, Selection, Start, Step};
use kalda_inspect::schemas::{Schemas, Side, Style, Wanted};
use kalda_operations::Partitioner;
use kalda_operations::resend::Edits;
use serde_json::json;

use super::placement::usual_hash;
use super::resent::Resent;
use crate::commands::args::{dry_run, flag, number, operand, option};
use crate::commands::consume::{key_hex, keys_of, last_of};
use crate::commands::restore::INCOMPLETE;
use crate::commands::{Command, Request};
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::outbox::Outbox;
use crate::output::{complain, print_line};
use crate::reading::{self, refusal};

pub(super) fn command() -> Command {
    Command::of_cluster("resend", "Sends records again, with their headers and a header kalda.origin.", run)
        .example("topic resend orders --key order-17")
        .args([
            option("key", "KEY", "Select the records with this key."),
            key_hex(),
            number("last", "COUNT", "Select only the newest records of the key.").conflicts_with("match"),
            number("partition", "PARTITION", "Only this partition."),
            option("offset", "FIRST[-LAST]", "Select these offsets of --partition.").requires("partition"),
            option("match", "TERMS", "Select the records with these search terms of the console."),
            option("to-topic", "TOPIC", "The topic for the copies. It must exist. (default: the same topic)"),
            option("partitioner", "NAME", "How copies with a new topic or key get their partition: murmur2 (Java), crc32 (librdkafka) or fnv1a (Sarama). (default: found out from the records)"),
            option("set-key", "KEY", "The copies have this key."),
            option("set-value", "VALUE", "The copies have this value."),
            option("set-header", "NAME=VALUE", "The copies have this header instead of those with its name."),
            flag("tombstone", "The copies have no value.").conflicts_with("set-value"),
            flag("schema", "Encode --set-value with the latest version of TOPIC-value."),
            flag("key-schema", "Encode --set-key with the latest version of TOPIC-key."),
            flag("resume", "Continue an interrupted command: leave out the copies that the target has already."),
            dry_run().help("Print the copies as JSON, and send nothing."),
            operand("topic"),
        ])
}

/// Edits and sends records.
struct Sender<'a> {
    to: &'a str,
    schemas: std::sync::Arc<Schemas>,
    edits: Edits,
    /// The hash for keys, and the number of partitions of the target.
    placement: Option<(Partitioner, usize)>,
    /// `None` in a dry run.
    outbox: Option<Outbox>,
    resent: Resent,
    count: u64,
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let has_terms = parsed.value("match")?.is_some_and(|terms| !terms.trim().is_empty());
    if !has_terms && !["key", "key-hex", "offset"].iter().any(|name| parsed.has(name)) {
        return Err(Failure::usage("select records with --key, --offset or --match"));
    }

    let mut properties = Properties::default();
    properties.set("isolation.level", "read_committed");
    properties.set("max.request.size", super::copy::REQUEST_BYTES_MAX);
    properties.extend(gather(parsed, &["command-config"], &[])?);
    block_on(resend(&client(parsed, properties, "topic")?, parsed))
}

async fn resend(client: &Client, parsed: &Parsed) -> Outcome {
    let topic = parsed.value("topic")?.unwrap_or_default();
    let (keys, last) = (keys_of(parsed)?, last_of(parsed)?);
    let mut sender = Sender::new(client, parsed, topic)?;
    // The end is fixed first, so copies in the same topic are not read again.
    let (start, end) = parsed.value("offset")?.map_or(Ok((Start::Beginning, End::Now)), offsets)?;
    let selection = Selection {
        partition: parsed.number("partition")?,
        start,
        end,
        keys,
        filter: RecordFilter::parse(parsed.value("match")?.unwrap_or_default())
            .map_err(Failure::usage)?,
        schemas: std::sync::Arc::clone(&sender.schemas),
        ..Selection::of(topic)
    };
    let mut reader = reading::open(client, selection).await?;
    sender.placement = placement(client, parsed, [sender.to, topic]).await?;
    sender.encode_edits(parsed).await?;
    if parsed.has("dry-run")
        && !client
            .admin()
            .allowed_operations(ResourceKind::Topic, sender.to)
            .await?
            .contains(&Operation::Write)
    {
        return Err(Failure::Message(format!(
            "This needs the right Write on the topic {}",
            sender.to
        )));
    }
    sender.resent = Resent::find(client, parsed, sender.to).await?;
    if let Some(count) = last {
        sender.send(reader.last(count, usize::MAX).await?).await?;
        return sender.finish().await;
    }
    let mut outcome = Ok(());
    loop {
        match reader.next(std::time::Duration::MAX).await? {
            Step::Records(records) => sender.send(records).await?,
            Step::Missing(gap) => {
                complain!("Records are missing: {gap}.");
                outcome = Err(Failure::Code(INCOMPLETE));
            }
            Step::End => return sender.finish().await.and(outcome),
        }
    }
}

/// `None` if every copy stays in the partition of its original, or there is only one.
async fn placement(
    client: &Client,
    parsed: &Parsed,
    [to, from]: [&str; 2],
) -> Outcome<Option<(Partitioner, usize)>> {
    let named = parsed.value("partitioner")?.map(|name| {
        let known = Partitioner::HASHES.into_iter().find(|it| it.name() == name);
        known.ok_or_else(|| Failure::usage("--partitioner takes murmur2, crc32 or fnv1a."))
    });
    let named = named.transpose()?;
    let Some(count) = client.admin().partition_counts(&[to.to_owned()]).await?.remove(to) else {
        let missing = Failure::Message(format!("There is no topic {to}; create it first"));
        return Err(refusal(client, to).await.map_or(missing, Failure::Client));
    };
    if count == 1 || to == from && !parsed.has("set-key") {
        return Ok(None);
    }
    let hash = match named {
        Some(hash) => hash,
        None => usual_hash(client, [to, from]).await?,
    };
    Ok(Some((hash, count as usize)))
}

impl<'a> Sender<'a> {
    fn new(client: &Client, parsed: &'a Parsed, topic: &'a str) -> Outcome<Self> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let header = |text: &str| {
            let missing = || Failure::usage(format!("--set-header {text} is not name=value"));
            let (name, value) = text.split_once('=').ok_or_else(missing)?;
            Ok((name.to_owned(), Some(bytes(value))))
        };
        let value = parsed.value("set-value")?.map(bytes);
        Ok(Self {
            to: parsed.value("to-topic")?.unwrap_or(topic),
            schemas: std::sync::Arc::new(Schemas::default()).or_of_cluster(client),
            edits: Edits {
                key: parsed.value("set-key")?.map(bytes),
                value: if parsed.has("tombstone") { Some(None) } else { value.map(Some) },
                headers: parsed.values("set-header").map(header).collect::<Outcome<_>>()?,
                ..Edits::default()
            },
            placement: None,
            outbox: if parsed.has("dry-run") { None } else { Some(Outbox::new(client)?) },
            resent: Resent::default(),
            count: 0,
        })
    }

    /// Applies `--key-schema` and `--schema`.
    async fn encode_edits(&mut self, parsed: &Parsed) -> Outcome {
        let Edits { key, value, with_schema, .. } = &mut self.edits;
        let value = value.as_mut().and_then(Option::as_mut);
        for (side, option, data) in
            [(Side::Key, "key-schema", key.as_mut()), (Side::Value, "schema", value)]
        {
            if !parsed.has(option) {
                continue;
            }
            let (name, subject) = (side.name(), format!("{}-{}", self.to, side.name()));
            let data =
                data.ok_or_else(|| Failure::usage(format!("--{option} needs --set-{name}")))?;
            let writer = self.schemas.writer(&subject, Wanted::Latest).await;
            let writer = writer.map_err(|error| Failure::Message(error.message))?;
            let encoded = writer.encode(&String::from_utf8_lossy(data), Style::Readable);
            let unfit = |why| {
                Failure::Message(format!("the {name} does not fit schema {}: {why}", writer.id))
            };
            *data = encoded.map_err(unfit)?.into();
            with_schema.push(side);
        }
        Ok(())
    }

    async fn send(&mut self, records: Vec<ConsumedRecord>) -> Outcome {
        for original in records {
            if self.resent.is_skipped_copy(&original) {
                continue;
            }
            let mut copy = self.edits.copy(original, self.to);
            if self.resent.skips(&copy) {
                continue;
            }
            if let Some((hash, count)) = self.placement.filter(|_| copy.partition.is_none()) {
                copy.partition = hash.place(copy.key.as_deref(), count).map(|at| at as i32);
            }
            match &self.outbox {
                Some(outbox) => outbox.send(copy, |_| Ok(())).await?,
                None => print_line(&shown(&copy))?,
            }
            self.count += 1;
        }
        Ok(())
    }

    async fn finish(self) -> Outcome {
        let Self { to, count, outbox, resent, .. } = self;
        match resent.matched() {
            0 => {}
            present if resent.resumes => complain!("{to} has {present} of the copies already"),
            present => complain!(
                "{to} had {present} of the copies already, and gets them again; --resume leaves them out"
            ),
        }
        if count == 0 && resent.matched() == 0 {
            return Err(Failure::Message("No committed record matches. Nothing was sent".into()));
        }
        let records = if count == 1 { "1 record".to_owned() } else { format!("{count} records") };
        match outbox {
            Some(outbox) => outbox.flush().await.map(|()| complain!("{records} sent to {to}"))?,
            None => complain!("{records} would be sent to {to}"),
        }
        Ok(())
    }
}

fn offsets(text: &str) -> Outcome<(Start, End)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<i64>(), last.parse::<i64>()) {
        (Ok(first), Ok(last)) if first <= last => {
            Ok((Start::Offset(first), End::Offset(last.saturating_add(1))))
        }
        _ => Err(Failure::usage(format!("--offset {text} is neither an offset nor FIRST-LAST"))),
    }
}

fn shown(copy: &Record) -> String {
    let text =
        |data: &Option<Bytes>| data.as_ref().map(|it| String::from_utf8_lossy(it).into_owned());
    let headers: Vec<_> = copy.headers.iter().map(|(name, it)| json!([name, text(it)])).collect();
    json!({ "topic": copy.topic, "key": text(&copy.key), "value": text(&copy.value), "headers": headers })
        .to_string()
}
