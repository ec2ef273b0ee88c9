//! `consume` of several topics: reads each to its present end, and prints the records in the order of their times.
//!
//! Timestamps need not ascend within a partition, so nothing can be printed before all is read. The lines wait in a
//! temporary file, and only their places are in memory.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use kalda_client::{Client, ConsumedRecord};
use kalda_inspect::reader::{ReadError, Reader, Selection, Step};
use kalda_operations::kinds;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::Printer;
use crate::commands::restore::INCOMPLETE;
use crate::failure::{Failure, Outcome};
use crate::output::complain;
use crate::{reading, spool};

/// So many topics are read at the same time.
const READERS_MAX: usize = 8;
/// So many bytes of lines need no file.
const BLOCK_BYTES: usize = 16 << 20;

/// What the reader of a topic has found.
enum Found {
    Records(Vec<ConsumedRecord>),
    Missing(String),
}

/// Lines, and their order.
#[derive(Default)]
struct Lines {
    /// The time, the topic's number, the partition and the offset of each line, and then its position and its length.
    places: Vec<(i64, u32, i32, i64, u64, usize)>,
    file: Option<File>,
    written: u64,
    block: Vec<u8>,
}

/// The topics that the operands name. Each must exist.
pub(super) async fn topics(
    client: &Client,
    mut names: Vec<String>,
    are_prefixes: bool,
) -> Outcome<Vec<String>> {
    names.sort();
    names.dedup();
    if !are_prefixes {
        return Ok(names);
    }
    let all = kinds::with_prefixes(&client.admin(), &names).await?;
    match names.iter().find(|prefix| !all.iter().any(|name| name.starts_with(*prefix))) {
        Some(unused) => Err(Failure::Message(format!(
            "No topic that this user may describe begins with {unused}."
        ))),
        None => Ok(all),
    }
}

/// `last` keeps only so many of the newest records. A topic that cannot be read is named, and the others are printed.
pub(super) async fn print(
    client: &Client,
    selections: Vec<Selection>,
    last: Option<usize>,
    printer: &mut Printer,
) -> Outcome {
    let names = Vec::from_iter(selections.iter().map(|selection| selection.topic.clone()));
    let (sender, mut receiver) = mpsc::channel(READERS_MAX);
    let read_all = async move {
        let mut readers = JoinSet::new();
        for selection in selections {
            if readers.len() == READERS_MAX {
                readers.join_next().await;
            }
            readers.spawn(read(client.clone(), selection, last, sender.clone()));
        }
        readers.join_all().await;
        Ok(())
    };
    let (mut lines, mut outcome) = (Lines::default(), Ok(()));
    let gather = async {
        while let Some(found) = receiver.recv().await {
            match found {
                Found::Records(records) => {
                    for record in &records {
                        let topic = names.partition_point(|name| **name < *record.partition.topic);
                        lines
                            .push(record, topic as u32, printer.line(record).await?)
                            .map_err(no_room)?;
                    }
                }
                Found::Missing(why) => {
                    complain!("Records are missing in {why}.");
                    outcome = Err(Failure::Code(INCOMPLETE));
                }
            }
        }
        Ok::<_, Failure>(())
    };
    tokio::try_join!(read_all, gather)?;
    lines.write(last, printer)?;
    outcome
}

async fn read(client: Client, selection: Selection, last: Option<usize>, to: mpsc::Sender<Found>) {
    let topic = selection.topic.clone();
    // Without a receiver, the command has failed.
    let send = async |found| drop(to.send(found).await);
    let reading = async {
        let mut reader = Reader::open(&client, selection).await?;
        if let Some(count) = last {
            send(Found::Records(reader.last(count, usize::MAX).await?)).await;
            return Ok(());
        }
        loop {
            match reader.next(Duration::MAX).await? {
                Step::Records(records) => send(Found::Records(records)).await,
                Step::Missing(gap) => send(Found::Missing(format!("{topic}: {gap}"))).await,
                Step::End => return Ok::<_, ReadError>(()),
            }
        }
    };
    if let Err(error) = Box::pin(reading).await {
        let why = reading::refusal(&client, &topic)
            .await
            .map_or(error.to_string(), |why| why.to_string());
        send(Found::Missing(format!("{topic}: {}", why.trim_end_matches('.')))).await;
    }
}

fn no_room(error: io::Error) -> Failure {
    Failure::Message(format!(
        "The records cannot be sorted in {}: {error}. TMPDIR names another place.",
        spool::directory().display()
    ))
}

impl Lines {
    fn push(&mut self, record: &ConsumedRecord, topic: u32, line: &[u8]) -> io::Result<()> {
        if self.block.len() >= BLOCK_BYTES {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(spool::nameless_file(&spool::directory())?),
            };
            file.write_all(&self.block)?;
            self.written += self.block.len() as u64;
            self.block.clear();
        }
        let at = self.written + self.block.len() as u64;
        self.places.push((
            record.timestamp,
            topic,
            record.partition.partition,
            record.offset.0,
            at,
            line.len(),
        ));
        self.block.extend_from_slice(line);
        Ok(())
    }

    fn write(mut self, last: Option<usize>, printer: &mut Printer) -> Outcome {
        self.places.sort_unstable();
        let skipped = last.map_or(0, |count| self.places.len().saturating_sub(count));
        let mut line = Vec::new();
        for (.., at, len) in
            self.places.into_iter().skip(skipped).take(printer.left.unwrap_or(usize::MAX))
        {
            match self.file.as_ref().filter(|_| at < self.written) {
                Some(file) => {
                    line.resize(len, 0);
                    file.read_exact_at(&mut line, at).map_err(no_room)?;
                    printer.output.write_all(&line)?;
                }
                None => {
                    printer.output.write_all(&self.block[(at - self.written) as usize..][..len])?
                }
            }
        }
        Ok(printer.output.flush()?)
    }
}
