//! The file of `topic import`. It is checked completely before the first record is sent: a part of a
//! file would be imported twice when the command is repeated.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, Write as _};

use kalda_operations::placement::KeySample;

use super::line::{Abort, Count, Entry, Shape};
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::spool::nameless_file;

/// The keys of so many lines show the hash of their producers.
const SAMPLE_RECORDS: u64 = 1000;

/// A file whose lines are valid, as far as they were checked.
pub(super) struct Export {
    name: String,
    pub(super) shape: Shape,
    pub(super) records: u64,
    pub(super) oldest_ms: Option<i64>,
    pub(super) keys: KeySample,
    lines: Lines,
}

/// The lines of a file. Editors add a byte order mark, carriage returns and blank lines.
struct Lines {
    file: BufReader<File>,
    number: usize,
    line: Vec<u8>,
}

impl Lines {
    fn new(file: File) -> Self {
        Self { file: BufReader::with_capacity(256 * 1024, file), number: 0, line: Vec::new() }
    }

    /// The next line that is not blank.
    fn next(&mut self) -> io::Result<Option<&[u8]>> {
        loop {
            self.line.clear();
            if self.file.read_until(b'\n', &mut self.line)? == 0 {
                return Ok(None);
            }
            self.number += 1;
            if self.number == 1 && self.line.starts_with(b"\xef\xbb\xbf") {
                self.line.drain(..3);
            }
            if self.line.starts_with(b"\xff\xfe") || self.line.starts_with(b"\xfe\xff") {
                return Err(io::Error::other("it is UTF-16, save it as UTF-8"));
            }
            if !self.line.trim_ascii().is_empty() {
                return Ok(Some(self.line.trim_ascii()));
            }
        }
    }
}

impl Export {
    /// Opens a file or the standard input, and checks all of its lines.
    pub(super) fn open(path: Option<&str>) -> Outcome<Self> {
        let name = path.unwrap_or("the standard input").to_owned();
        let file = match path {
            Some(path) => File::open(path),
            None => File::open("/dev/stdin"),
        };
        let file = file.and_then(seekable).map_err(|error| unreadable(&name, &error))?;
        Self::check(name, file)
    }

    fn check(name: String, mut file: File) -> Outcome<Self> {
        let failed = |error: io::Error| unreadable(&name, &error);
        let start = file.stream_position().map_err(failed)?;
        let mut lines = Lines::new(file);
        let invalid = |number: usize, why: &str| {
            Failure::Message(format!("line {number} of {name}: {why}. Nothing was imported"))
        };
        let first = lines.next().map_err(failed)?;
        let first = first.ok_or_else(|| Failure::Message(format!("{name} is empty")))?;
        let mut shape = Shape::from_line(first).map_err(|why| invalid(1, &why))?;
        let (mut records, mut count, mut keys) = (0, None, KeySample::new(shape.partitions));
        let mut oldest_ms = None;
        while let Some(line) = lines.next().map_err(failed)? {
            if let Some(Count(records)) = Count::from_line(line) {
                count = Some(records);
                break;
            }
            let checked = Entry::from_line(line).map_err(|why| match Abort::from_line(line) {
                Some(Abort(cause)) => format!("the export has failed here: {cause}"),
                None => why,
            });
            let Entry { record, .. } = checked.map_err(|why| invalid(lines.number, &why))?;
            shape.origin.note(&record);
            oldest_ms = record.timestamp.into_iter().filter(|ms| *ms >= 0).chain(oldest_ms).min();
            if let Some((key, partition)) = record
                .key
                .zip(record.partition)
                .filter(|_| records < SAMPLE_RECORDS && shape.partitions > 1)
            {
                keys.add(&key, partition);
            }
            records += 1;
        }
        match count {
            Some(count) if count != records => {
                return Err(Failure::Message(format!(
                    "{name} has {records} records, but had {count} when it was exported. Nothing was imported"
                )));
            }
            None if shape.is_counted => {
                return Err(Failure::Message(format!(
                    "{name} ends after {records} records, before the end of the export. Export the topic again. Nothing was imported"
                )));
            }
            _ => {}
        }
        let mut file = lines.file.into_inner();
        file.seek(io::SeekFrom::Start(start)).map_err(failed)?;
        let mut lines = Lines::new(file);
        lines.next().map_err(failed)?;
        Ok(Self { name, shape, records, oldest_ms, keys, lines })
    }

    /// The next record.
    pub(super) fn next(&mut self) -> Outcome<Option<Entry>> {
        let line = self.lines.next().map_err(|error| unreadable(&self.name, &error))?;
        let line = line.filter(|line| Count::from_line(line).is_none());
        let entry = line.map(Entry::from_line).transpose();
        entry.map_err(|why| {
            let number = self.lines.number;
            Failure::Message(format!("line {number} of {} has changed: {why}", self.name))
        })
    }
}

/// The file itself, or a copy in a temporary file if it can be read only once, like a pipe.
fn seekable(mut file: File) -> io::Result<File> {
    if file.metadata()?.is_file() {
        return Ok(file);
    }
    let mut copy = nameless_file(&std::env::temp_dir())?;
    io::copy(&mut file, &mut copy)
        .map_err(|error| io::Error::other(format!("{error} (TMPDIR names another directory)")))?;
    copy.flush()?;
    copy.rewind()?;
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = r#"{"partition":0,"offset":0,"timestamp":1,"key":null,"value":"a"}"#;

    fn check(text: &str) -> Result<u64, String> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file.rewind().unwrap();
        match Export::check("x".to_owned(), file) {
            Ok(mut export) => {
                let mut records = 0;
                while export.next().unwrap().is_some() {
                    records += 1;
                }
                assert_eq!(records, export.records);
                Ok(records)
            }
            Err(Failure::Message(message)) => Err(message),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_part_of_an_export_is_refused() {
        let old = r#"{"topic":"t","partitions":1,"configs":{}}"#;
        let new = r#"{"topic":"t","partitions":1,"configs":{},"counted":true}"#;
        assert_eq!(check(&format!("{old}\n{RECORD}\n{RECORD}\n")), Ok(2));
        assert_eq!(check(&format!("{new}\n{RECORD}\n{{\"records\":1}}\n")), Ok(1));
        for (text, why) in [
            (format!("{new}\n{RECORD}\n"), "x ends after 1 records"),
            (format!("{new}\n{RECORD}\n{{\"records\":2}}\n"), "x has 1 records, but had 2"),
            (format!("{old}\n{RECORD}\n{}", &RECORD[..30]), "line 3 of x: "),
            (String::new(), "x is empty"),
        ] {
            let error = check(&text).unwrap_err();
            assert!(error.starts_with(why), "{error}");
        }
    }

    #[test]
    fn a_file_that_an_editor_saved_is_the_same() {
        let text = format!(
            "\u{feff}{{\"topic\":\"t\",\"partitions\":1,\"configs\":{{}}}}\r\n{RECORD}\r\n\r\n"
        );
        assert_eq!(check(&text), Ok(1));
    }

    #[test]
    fn other_files_are_refused_with_the_way_to_send_them() {
        let error = check("{\"name\":\"Ana\"}\n").unwrap_err();
        assert!(error.contains("`topic` is missing") && error.contains("kalda produce"), "{error}");
        assert!(check("Ana\n").unwrap_err().contains("is not JSON"));
    }
}
