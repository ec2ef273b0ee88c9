//! Makes records of the input, and sends them.

use std::io::{IsTerminal as _, Write as _};

use bytes::Bytes;
use kalda_client::Record;
use kalda_inspect::schemas::Side;
use kalda_operations::placement::KeyPlacement;

use super::cells::Notation;
use super::csv::Csv;
use super::input::{self, Layout, Piece};
use super::{json, key};
use crate::commands::consume::unescape;
use crate::commands::topic::expiry::Expiry;
use crate::commands::with_schema::Encoder;
use crate::csv_file::text;
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::options::Parsed;
use crate::outbox::Outbox;
use crate::output::{complain, stdout};
use crate::progress;
use crate::spool::Spool;

/// What becomes of the input.
pub(super) struct Job {
    /// What all records have in common.
    pub(super) template: Record,
    layout: Layout,
    is_json: bool,
    keeps_partitions: bool,
    key_field: Option<String>,
    key_delimiter: Option<Vec<u8>>,
    sends_nulls: bool,
    prints: bool,
    notation: Notation,
    encoder: Encoder,
    pub(super) keys: KeyPlacement,
    /// The retention of the topic, if the records bring their own timestamps.
    pub(super) expiry: Option<Expiry>,
    pub(super) progress: indicatif::ProgressBar,
    /// How many more to send, if there is a limit.
    left: Option<u64>,
}

/// Where the records of the lines go.
enum Target<'a> {
    Send(&'a Outbox),
    /// The spool keeps them for later. Without room for it, the file is read again.
    Check(&'a mut Option<Spool>),
}

impl Job {
    pub(super) fn new(parsed: &Parsed) -> Outcome<Self> {
        let mut template = Record::to(parsed.value("topic")?.unwrap_or_default());
        template.partition = parsed.number("partition")?.filter(|partition| *partition >= 0);
        template.key = parsed.value("key")?.map(|key| Bytes::copy_from_slice(key.as_bytes()));
        for header in parsed.values("header") {
            let (name, value) =
                header.split_once('=').map_or((header, None), |(n, v)| (n, Some(v)));
            let value = value.map(|value| Bytes::copy_from_slice(value.as_bytes()));
            template = template.header(name, value);
        }
        let delimiter = unescape(parsed.value("delimiter")?.unwrap_or("\\n"));
        let key_delimiter = parsed.value("key-delimiter")?.map(unescape);
        if delimiter.is_empty() || key_delimiter.as_ref().is_some_and(Vec::is_empty) {
            return Err(Failure::usage("a delimiter needs at least one character"));
        }
        Ok(Self {
            template,
            layout: Layout {
                delimiter,
                csv: parsed.has("csv").then(|| Csv::of(parsed)).transpose()?,
                is_text: super::OF_TEXT.iter().any(|it| parsed.has(it)),
                encoding: input::encoding(parsed)?,
            },
            is_json: parsed.has("json"),
            keeps_partitions: parsed.has("keep-partitions"),
            key_field: parsed.value("key-field")?.map(str::to_owned),
            progress: progress::counter("records"),
            key_delimiter,
            sends_nulls: parsed.has("null"),
            notation: Notation::of(parsed)?,
            encoder: Encoder::default(),
            keys: KeyPlacement::default(),
            expiry: None,
            prints: parsed.has("tee"),
            left: parsed.number("count")?.filter(|count| *count > 0),
        })
    }

    /// Whether the records have keys, and no partitions.
    pub(super) fn places_keys(&self) -> bool {
        let has_keys = self.is_json
            || self.key_field.is_some()
            || self.key_delimiter.is_some()
            || self.template.key.is_some();
        has_keys && self.template.partition.is_none()
    }

    pub(super) fn encode_with(&mut self, encoder: Encoder) {
        if let Some(csv) = &mut self.layout.csv {
            csv.schema = encoder.writer(Side::Value).cloned();
        }
        self.encoder = encoder;
    }

    pub(super) async fn send_lines(&mut self, outbox: &Outbox, file: Option<&str>) -> Outcome {
        // Half of a file in the topic would be there twice after its repair. A pipe can be read only once.
        let can_be_invalid = self.layout.is_text || self.encoder.is_on();
        if can_be_invalid && file.is_some_and(|it| std::path::Path::new(it).is_file()) {
            let (left, encoder) = (self.left, self.encoder.clone());
            // `--tee` prints the values before their encoding, which the spool does not have.
            let mut spool = (!self.prints).then(Spool::new);
            self.read_lines(Target::Check(&mut spool), file).await?;
            if let Some(spool) = spool {
                return self.send_spool(outbox, spool).await;
            }
            (self.left, self.encoder) = (left, encoder);
        }
        self.read_lines(Target::Send(outbox), file).await
    }

    async fn send_spool(&self, outbox: &Outbox, spool: Spool) -> Outcome {
        let failed = |error| unreadable("the temporary file", &error);
        for block in spool.blocks().map_err(failed)? {
            let mut count = 0;
            for (line, mut record) in block.map_err(failed)? {
                record.topic.clone_from(&self.template.topic);
                outbox.send_line(record, line).await?;
                count += 1;
            }
            self.progress.inc(count);
            // The producer and the signals need this thread too.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn read_lines(&mut self, mut target: Target<'_>, file: Option<&str>) -> Outcome {
        let (name, mut blocks) =
            (file.unwrap_or("the standard input"), self.layout.clone().open(file)?);
        // The bar would overwrite what a person types, or what the tool prints.
        let has_bar = !self.prints && (file.is_some() || !std::io::stdin().is_terminal());
        let (mut pieces, mut uncounted) = (Vec::new().into_iter(), 0);
        while self.left != Some(0) {
            let Some(Piece { line, content }) = pieces.next() else {
                let Some(block) = blocks.recv().await else { break };
                pieces = block.map_err(|error| unreadable(name, &error))?.into_iter();
                continue;
            };
            let invalid = |why| Failure::Message(format!("line {line} of {name}: {why}"));
            let mut content = content.map_err(invalid)?;
            let is_text = self.layout.is_text || self.encoder.is_on();
            if is_text && content.trim_ascii().is_empty() {
                continue;
            }
            if self.layout.is_text {
                content.truncate(content.len() - usize::from(content.ends_with(b"\r")));
            } else if !is_text && line == 1 && is_of_windows(&content) {
                complain!(
                    "Warning: the records keep the byte order mark or the carriage returns of {name}. --encoding utf-8 removes them."
                );
            }
            let record = self.read(&content).map_err(invalid)?;
            let outbox = match &mut target {
                Target::Send(outbox) => *outbox,
                Target::Check(spool) => {
                    let record = self.complete(record).map_err(invalid)?;
                    spool.take_if(|spool| spool.push(line, &record).is_err());
                    continue;
                }
            };
            self.print(&record)?;
            outbox.send_line(self.complete(record).map_err(invalid)?, line).await?;
            uncounted += 1;
            if has_bar && pieces.len() == 0 {
                self.progress.inc(std::mem::take(&mut uncounted));
            }
        }
        Ok(())
    }

    pub(super) async fn send_files(&mut self, outbox: &Outbox, files: &[String]) -> Outcome {
        for file in files {
            let read = std::fs::read(file).map_err(|error| unreadable(file, &error))?;
            let record = Record { value: Some(read.into()), ..self.template.clone() };
            self.print(&record)?;
            outbox
                .send(
                    self.complete(record)
                        .map_err(|why| Failure::Message(format!("{file}: {why}")))?,
                    |_| Ok(()),
                )
                .await?;
        }
        Ok(())
    }

    fn print(&self, record: &Record) -> Outcome {
        if self.prints {
            let mut output = stdout();
            output.write_all(record.value.as_deref().unwrap_or_default())?;
            output.flush()?;
        }
        Ok(())
    }

    /// Encodes a record, chooses its partition, and counts it.
    fn complete(&mut self, mut record: Record) -> Result<Record, String> {
        if let Some((key, writer)) = record.key.as_mut().zip(self.encoder.writer(Side::Key))
            && self.key_field.is_none()
        {
            *key = key::of_text(text(key)?, writer, &self.notation)?.into();
        }
        if let Some(why) =
            self.expiry.as_ref().and_then(|expiry| expiry.why_too_old(record.timestamp))
        {
            return Err(why);
        }
        self.encoder.encode(&mut record)?;
        self.keys.place(&mut record);
        self.left = self.left.map(|left| left.saturating_sub(1));
        Ok(record)
    }

    fn read(&self, line: &Bytes) -> Result<Record, String> {
        let mut record =
            if self.is_json { json::record(line, &self.template)? } else { self.record(line) };
        if !self.keeps_partitions {
            record.partition = self.template.partition;
        }
        if let Some(path) = &self.key_field {
            let (text, json) = json::field(record.value.as_deref().unwrap_or(b"{}"), path)?;
            record.key = Some(match self.encoder.writer(Side::Key) {
                Some(writer) => key::of_field((path, json), writer, &self.notation)?.into(),
                None => text,
            });
        }
        Ok(record)
    }

    /// The record of a line, as in kcat.
    fn record(&self, line: &Bytes) -> Record {
        let split = self.key_delimiter.as_ref().and_then(|delimiter| {
            let at = memchr::memchr_iter(delimiter[0], line)
                .find(|at| line[*at..].starts_with(delimiter))?;
            Some((&line[..at], &line[at + delimiter.len()..]))
        });
        let (key, value) = split.map_or((None, &line[..]), |(key, value)| (Some(key), value));
        let is_sent = |bytes: &&[u8]| !(self.sends_nulls && bytes.is_empty());
        let key = key.filter(is_sent).map(|key| line.slice_ref(key));
        Record {
            key: key.or_else(|| self.template.key.clone()),
            value: Some(value).filter(is_sent).map(|value| line.slice_ref(value)),
            ..self.template.clone()
        }
    }
}

fn is_of_windows(line: &[u8]) -> bool {
    line.ends_with(b"\r") || line.starts_with(b"\xef\xbb\xbf") || line.starts_with(b"\xff\xfe")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{find, parse};

    fn pair(line: &str, options: &str) -> (Option<Bytes>, Option<Bytes>) {
        let args = Vec::from_iter(format!("t {options}").split(' ').map(str::to_owned));
        let command = find("produce").unwrap();
        let (parsed, _) = command.read(&parse(command, &args).unwrap());
        let record = Job::new(&parsed).unwrap().record(&line.to_owned().into());
        (record.key, record.value)
    }

    #[test]
    fn keys_and_nulls_are_those_of_kcat() {
        let some = |text: &'static str| Some(Bytes::from(text));
        assert_eq!(pair("a:1:2", "-K:"), (some("a"), some("1:2")));
        assert_eq!(pair("plain", "-K:"), (None, some("plain")));
        assert_eq!(pair("b:", "-K:"), (some("b"), some("")));
        assert_eq!(pair("b:", "-K: -Z"), (some("b"), None));
        assert_eq!(pair(":c", "-K: -Z -k fix"), (some("fix"), some("c")));
        assert_eq!(pair("c", "-k fix"), (some("fix"), some("c")));
    }
}
