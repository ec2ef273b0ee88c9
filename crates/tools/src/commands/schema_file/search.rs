//! Finds the files with the schemas that a schema uses. It never fetches a URL.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kalda_inspect::schemas::{Format, Schema, percent};
use kalda_model::Tree as _;
use serde_json::Value;

use super::Part;
use crate::failure::{Failure, Outcome};
use crate::text_file;

pub(super) struct Search<'a> {
    format: Format,
    /// The file that the user has named.
    first: PathBuf,
    registered: &'a BTreeMap<String, [String; 2]>,
    /// The files whose references are being followed.
    open: Vec<PathBuf>,
    /// Each follows those that it uses.
    pub(super) found: Vec<Part>,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        format: Format,
        first: &Path,
        registered: &'a BTreeMap<String, [String; 2]>,
    ) -> Self {
        Self { format, first: first.to_owned(), registered, open: Vec::new(), found: Vec::new() }
    }

    /// Adds all that `part` uses, directly or not.
    pub(super) fn follow(&mut self, part: &mut Part) -> Outcome {
        self.open.push(part.path.canonicalize().unwrap_or_else(|_| part.path.clone()));
        for name in std::mem::take(&mut part.needs) {
            let name =
                if self.registered.contains_key(&name) { name } else { self.add(part, &name)? };
            if !part.needs.contains(&name) {
                part.needs.push(name);
            }
        }
        self.open.pop();
        Ok(())
    }

    /// Returns the name of the reference. An Avro file with several types has only one.
    fn add(&mut self, user: &Part, name: &str) -> Outcome<String> {
        let verb = if self.format == Format::Protobuf { "imports" } else { "uses" };
        let refuse = |why: &str| {
            Failure::Message(format!(
                "{} {verb} {name}, {why}. `kalda schema register --reference {name}=SUBJECT` uses a registered schema instead",
                user.name
            ))
        };
        let path = self.locate(user, name).map_err(|why| refuse(&why))?.canonicalize()?;
        if self.open.contains(&path) {
            return Err(refuse("and the references form a circle"));
        }
        let is_same =
            |it: &&Part| it.path == path && (it.name == name || self.format == Format::Avro);
        if let Some(known) = self.found.iter().find(is_same) {
            return Ok(known.name.clone());
        }
        let mut part = Part::new(self.format, name, &path, read(&path)?)?;
        self.follow(&mut part)?;
        if let Some(other) =
            self.found.iter().find(|it| it.subject() == part.subject() && it.path != path)
        {
            return Err(refuse(&format!("but {} has that name too", other.path.display())));
        }
        self.found.push(part);
        Ok(name.to_owned())
    }

    fn locate(&self, user: &Part, name: &str) -> Result<PathBuf, String> {
        let first = self.first.display();
        match self.format {
            Format::Protobuf => self
                .above(name)
                .next()
                .ok_or_else(|| format!("which is not beside {first} or in a directory above it")),
            Format::Avro => self.avro_file(user, name),
            Format::Json => json_file(user, name),
        }
    }

    /// A compiler has options for the roots of paths. Here they are the directories above the first file.
    fn above(&self, path: &str) -> impl Iterator<Item = PathBuf> {
        self.first.ancestors().skip(1).map(move |it| it.join(path)).filter(|it| it.is_file())
    }

    fn avro_file(&self, user: &Part, name: &str) -> Result<PathBuf, String> {
        let is_schema = |path: &PathBuf| {
            path.extension().is_some_and(|it| it == "avsc" || Some(it) == self.first.extension())
        };
        let beside =
            [&self.first, &user.path].into_iter().filter_map(|it| it.parent()?.read_dir().ok());
        let beside = beside.flatten().flatten().map(|it| it.path()).filter(is_schema);
        let by_namespace = format!("{}.avsc", name.replace('.', "/"));
        let mut texts = BTreeMap::new();
        for path in BTreeSet::of(beside.chain(self.above(&by_namespace))) {
            let is_small = path.metadata().is_ok_and(|it| it.is_file() && it.len() <= 4 << 20);
            if let Some(Ok(text)) = is_small.then(|| read(&path))
                && Schema::avro_types(&text).iter().any(|it| it == name)
            {
                texts.entry(text).or_insert(path);
            }
        }
        match &Vec::from_iter(texts.into_values())[..] {
            [] => Err("which no file beside it defines".to_owned()),
            [only] => Ok(only.clone()),
            [one, other, ..] => {
                Err(format!("which both {} and {} define", one.display(), other.display()))
            }
        }
    }
}

/// A URL stands for the file beside its user that has this URL as its `$id`.
fn json_file(user: &Part, name: &str) -> Result<PathBuf, String> {
    let is_url = name.contains(':');
    let relative = if is_url { name.rsplit('/').next().unwrap_or(name) } else { name };
    let path = user.path.with_file_name(&*percent::decode(relative));
    let has_id = || {
        let document = read(&path).ok().and_then(|it| serde_json::from_str::<Value>(&it).ok());
        document
            .is_some_and(|it| it["$id"].as_str().is_some_and(|id| id.trim_end_matches('#') == name))
    };
    match path.is_file() {
        true if !is_url || has_id() => Ok(path),
        true => Err(format!("which is not the $id of {}", path.display())),
        false => Err(format!("but there is no file {}", path.display())),
    }
}

fn read(path: &Path) -> Outcome<String> {
    text_file::read(&path.to_string_lossy())
}
