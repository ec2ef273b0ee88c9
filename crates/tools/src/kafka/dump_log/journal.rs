//! Prints the batches in a file of a journal, by partition. Kafka has no such file.

use std::io::Write;
use std::path::Path;

use super::segment::{batch_line, dump_records};
use super::{Depth, unreadable};
use crate::failure::Outcome;
use crate::journal::JournalFiles;

pub(super) fn dump(path: &Path, depth: Depth, output: &mut impl Write) -> Outcome {
    let journal =
        JournalFiles::read(&[path.to_owned()]).map_err(|error| unreadable(path, &error))?;
    for key @ (topic, partition) in journal.contents.logs() {
        writeln!(output, "topicId: {topic} partition: {partition}")?;
        for (position, batch) in journal.batches(key) {
            writeln!(output, "{}", batch_line(&batch, position as u64))?;
            if depth.records {
                // Large batches bypass the journal, so gaps are normal.
                dump_records(&batch, depth, output, &mut None, &mut Vec::new())?;
            }
        }
    }
    if let Some(why) = journal.contents.damage() {
        writeln!(output, "The journal is damaged: {why}")?;
    }
    Ok(())
}
