//! `storage leftovers`: lists, keeps or removes the directories of partitions that a node does not
//! use: those that the metadata does not contain, and those of interrupted moves. With `--journals`, it does
//! the same for quarantined journals instead. The node may be running.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kalda_env::FsDisk;
use kalda_model::TopicPartition;
use kalda_server::BrokerConfig;
use kalda_storage::journal::FileName;
use kalda_storage::{LogDirectory, StorageError};
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::{Format, Parsed};
use kalda_tools::output::{complain, print_line};
use kalda_tools::set_aside::{FUTURE, partition_of};
use serde_json::json;

/// The argument of `--remove` for all of them.
const ALL: &str = "all";

/// A directory or file that was set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Leftover {
    path: PathBuf,
    /// `None` for a file of a journal.
    partition: Option<TopicPartition>,
    bytes: u64,
}

/// Runs the command.
pub(super) fn run(parsed: &Parsed, config: &BrokerConfig) -> Outcome {
    let wants_journals = parsed.has("journals");
    let (found, others): (Vec<_>, Vec<_>) =
        find(config)?.into_iter().partition(|it| it.partition.is_none() == wants_journals);
    if !wants_journals && !others.is_empty() {
        complain!(
            "Quarantined journals are left out. They may have the last copy of records: --journals lists them."
        );
    }
    if let Some(name) = parsed.value("remove")? {
        for leftover in select(&found, name)? {
            remove(&leftover.path).map_err(|error| failed(&leftover.path, &error))?;
            print_line(&format!("Removed {}.", leftover.path.display()))?;
        }
        return Ok(());
    }
    if let Some(to) = parsed.value("keep")? {
        return found.iter().try_for_each(|leftover| keep(leftover, Path::new(to)));
    }
    match Format::of(parsed)? {
        Format::Data(encoding) => {
            let one = |Leftover { path, partition, bytes }: &Leftover| {
                let path = path.display().to_string();
                match partition {
                    Some(it) => {
                        json!({ "path": path, "partition": it.to_string(), "bytes": bytes })
                    }
                    None => json!({ "path": path, "bytes": bytes }),
                }
            };
            encoding.print(&found.iter().map(one).collect())
        }
        Format::Text => list(&found),
    }
}

fn list(found: &[Leftover]) -> Outcome {
    for Leftover { path, partition, bytes } in found {
        let what = partition.as_ref().map_or("a journal".to_owned(), ToString::to_string);
        print_line(&format!("{}: {what}, {bytes} bytes", path.display()))?;
    }
    let Some(first) = found.first() else {
        return Ok(print_line("There are no leftovers.")?);
    };
    let import = "kalda topic import --bootstrap-server HOST:PORT --log-dir";
    print_line(&match first.partition {
        Some(_) => format!(
            "The cluster does not use them. To write the records to a topic: {import} {}",
            first.path.display()
        ),
        None => format!(
            "A journal may have records that the partitions lack. To write them to a topic: {import} {} --quarantined --to-topic NAME",
            first.path.with_file_name("TOPIC-PARTITION").display()
        ),
    })?;
    let flag = if first.partition.is_some() { "" } else { "--journals " };
    Ok(print_line(&format!(
        "To move all to another directory: {flag}--keep DIRECTORY. To delete them: {flag}--remove {ALL}, or the name of one."
    ))?)
}

fn find(config: &BrokerConfig) -> Outcome<Vec<Leftover>> {
    let mut found = Vec::new();
    for dir in &config.log_dirs {
        let opened = LogDirectory::open(Arc::new(FsDisk), dir);
        let is_running = matches!(opened, Err(StorageError::Locked { .. }));
        for entry in fs::read_dir(dir).map_err(|error| failed(dir, &error))? {
            let path = entry.map_err(|error| failed(dir, &error))?.path();
            if let Some(FileName::Quarantined(_)) = FileName::of(&path) {
                let bytes = path.metadata().map_err(|error| failed(&path, &error))?.len();
                found.push(Leftover { path, partition: None, bytes });
                continue;
            }
            let Some(partition) = partition_of(&path).filter(|_| path.is_dir()) else { continue };
            if is_running && path.to_string_lossy().ends_with(FUTURE) {
                continue;
            }
            let bytes = size(&path).map_err(|error| failed(&path, &error))?;
            found.push(Leftover { path, partition: Some(partition), bytes });
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

fn remove(path: &Path) -> std::io::Result<()> {
    if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}

fn size(dir: &Path) -> std::io::Result<u64> {
    let sizes = fs::read_dir(dir)?.map(|entry| Ok(entry?.metadata()?.len()));
    sizes.sum()
}

fn select<'a>(found: &'a [Leftover], name: &str) -> Outcome<Vec<&'a Leftover>> {
    if name == ALL {
        return Ok(found.iter().collect());
    }
    let is_named = |it: &&Leftover| it.path == Path::new(name) || it.path.ends_with(name);
    let named: Vec<_> = found.iter().filter(is_named).collect();
    match named.is_empty() {
        true => Err(Failure::Message(format!("--remove: {name} is none of the leftovers"))),
        false => Ok(named),
    }
}

/// Moves a leftover, also to another file system.
fn keep(leftover: &Leftover, to: &Path) -> Outcome {
    let from = &leftover.path;
    let target = to.join(from.file_name().unwrap_or_default());
    fs::create_dir_all(to).map_err(|error| failed(to, &error))?;
    if target.exists() {
        return Err(Failure::Message(format!("{} exists", target.display())));
    }
    if fs::rename(from, &target).is_err() {
        copy(from, &target).map_err(|error| failed(&target, &error))?;
        remove(from).map_err(|error| failed(from, &error))?;
    }
    Ok(print_line(&format!("Moved {} to {}.", from.display(), target.display()))?)
}

/// Copies a file, or those of a directory. The copy gets its name when all of them are on disk.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    let part = to.with_extension("part");
    if from.is_file() {
        fs::copy(from, &part)?;
        fs::File::open(&part)?.sync_all()?;
        return fs::rename(&part, to);
    }
    fs::create_dir_all(&part)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copied = part.join(entry.file_name());
        fs::copy(entry.path(), &copied)?;
        fs::File::open(&copied)?.sync_all()?;
    }
    fs::rename(&part, to)
}

fn failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::Message(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_that_were_set_aside_are_found() {
        let unique = "0123456789abcdef0123456789abcdef";
        let partition = |name: &str| partition_of(Path::new(name));
        let stray = format!("/data/a.b-c-3.{unique}-stray");
        assert_eq!(partition(&stray), Some(TopicPartition::new("a.b-c", 3)));
        assert_eq!(partition(&format!("/data/a-3.{unique}-delete")), None);
        assert_eq!(partition("/data/a-stray"), None);
        assert_eq!(partition("/data/a-3"), None);
    }

    #[test]
    fn kept_directories_leave_the_log_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a-0.x-stray");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("0.log"), "x").unwrap();
        let leftover =
            Leftover { path: path.clone(), partition: Some(TopicPartition::new("a", 0)), bytes: 1 };
        let to = dir.path().join("kept");
        keep(&leftover, &to).unwrap();
        assert!(!path.exists());
        assert_eq!(fs::read(to.join("a-0.x-stray/0.log")).unwrap(), b"x");
        copy(&to.join("a-0.x-stray"), &dir.path().join("copy")).unwrap();
        assert_eq!(fs::read(dir.path().join("copy/0.log")).unwrap(), b"x");
        assert!(select(&[leftover], "b").is_err());
    }
}
