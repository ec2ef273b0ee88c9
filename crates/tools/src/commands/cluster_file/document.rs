//! A YAML document whose values know their line. Every scalar is a text, so `no` and `007` stay as
//! they were written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use std::str::FromStr;

pub(super) use kalda_operations::names::unknown_word as unknown;
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

use crate::columns::visible;
use crate::failure::{Failure, Outcome};

/// How deeply values may be nested, also through aliases.
const DEPTH_MAX: usize = 32;
/// The memory that the copies of all aliases may take.
const COPIED_BYTES_MAX: usize = 256 << 20;

/// A line of a file.
#[derive(Clone, Debug)]
pub(super) struct SourceLine {
    pub(super) file: Rc<str>,
    line: usize,
}

impl Display for SourceLine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

impl SourceLine {
    pub(super) fn error(&self, text: impl Display) -> Failure {
        Failure::Message(format!("{self}: {}", visible(&text.to_string())))
    }

    /// A path in this file, which is relative to its directory.
    pub(super) fn beside(&self, path: &str) -> String {
        std::path::Path::new(&*self.file).with_file_name("").join(path).display().to_string()
    }
}

/// A value. Within a mapping, it has the line of its key.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) place: SourceLine,
    value: Value,
}

#[derive(Clone, Debug)]
enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

/// The documents of a file. An empty file is an error, because it often comes from a failed command.
pub(super) fn parse(file: &str, text: &str) -> Outcome<Vec<Node>> {
    // The parser would take it for the end of the file.
    if let Some((before, _)) = text.split_once('\0') {
        let place = SourceLine { file: file.into(), line: before.split('\n').count() };
        return Err(place.error("the file contains a zero byte: save it as UTF-8"));
    }
    let parser = Parser::new_from_str(text);
    let mut reader = Reader { parser, file: file.into(), anchors: BTreeMap::new(), copied: 0 };
    let mut documents = Vec::new();
    while let Some(document) = reader.node(0)? {
        documents.push(document);
    }
    documents.retain(|document| !matches!(document.value, Value::Null));
    match documents.is_empty() {
        true => Err(reader.place(1).error("the file is empty")),
        false => Ok(documents),
    }
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    file: Rc<str>,
    anchors: BTreeMap<usize, Node>,
    copied: usize,
}

impl Reader<'_> {
    fn place(&self, line: usize) -> SourceLine {
        SourceLine { file: Rc::clone(&self.file), line }
    }

    /// The next value, or `None` at the end of a list, a mapping or the file.
    fn node(&mut self, depth: usize) -> Outcome<Option<Node>> {
        while let Some(next) = self.parser.next() {
            let (event, span) = next.map_err(|error| {
                let hint = if error.info().contains("alias") { "; a * needs quotes" } else { "" };
                self.place(error.marker().line()).error(format!("{}{hint}", error.info()))
            })?;
            let place = self.place(span.start.line());
            if depth > DEPTH_MAX {
                return Err(place.error("the values are nested too deeply"));
            }
            let (value, anchor) = match event {
                Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => break,
                Event::Scalar(.., Some(tag)) if !tag.is_yaml_core_schema() => {
                    return Err(place.error(format!("the tag !{} is unknown", tag.suffix)));
                }
                Event::Scalar(text, ScalarStyle::Plain, anchor, _)
                    if matches!(&*text, "" | "~" | "null") =>
                {
                    (Value::Null, anchor)
                }
                Event::Scalar(text, _, anchor, _) => (Value::Text(text.into_owned()), anchor),
                Event::SequenceStart(anchor, _) => {
                    let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                    (Value::List(items.collect::<Outcome<_>>()?), anchor)
                }
                Event::MappingStart(anchor, _) => (self.map(depth + 1)?, anchor),
                Event::Alias(anchor) => (self.copy(anchor, &place, depth)?, 0),
                _ => continue,
            };
            let node = Node { place, value };
            if anchor != 0 {
                self.count(&node, depth, &node.place)?;
                self.anchors.insert(anchor, node.clone());
            }
            return Ok(Some(node));
        }
        Ok(None)
    }

    /// A mapping, with the entries of `<<` that it does not have itself
    /// (<https://yaml.org/type/merge.html>).
    fn map(&mut self, depth: usize) -> Outcome<Value> {
        let (mut entries, mut merged, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
        while let Some(key) = self.node(depth)? {
            let name = key.text()?.to_owned();
            let value = self.node(depth)?.map_or(Value::Null, |node| node.value);
            let node = Node { place: key.place, value };
            if name == "<<" {
                for source in node.items() {
                    merged.extend_from_slice(source.entries()?);
                }
            } else if keys.insert(name.clone()) {
                entries.push((name, node));
            } else {
                return Err(node.error(format!("{name} is there twice")));
            }
        }
        entries.extend(merged.into_iter().filter(|(name, _)| keys.insert(name.clone())));
        Ok(Value::Map(entries))
    }

    fn copy(&mut self, anchor: usize, place: &SourceLine, depth: usize) -> Outcome<Value> {
        let node = self.anchors.get(&anchor).cloned();
        let node = node.ok_or_else(|| place.error("the alias is a part of its own anchor"))?;
        self.count(&node, depth, place)?;
        Ok(node.value)
    }

    /// Counts a copy against the limits.
    fn count(&mut self, node: &Node, depth: usize, place: &SourceLine) -> Outcome {
        self.copied += size_of::<(String, Node)>();
        if depth > DEPTH_MAX || self.copied > COPIED_BYTES_MAX {
            return Err(place.error("the aliases make the file too large"));
        }
        match &node.value {
            Value::Null => {}
            Value::Text(text) => self.copied += text.len(),
            Value::List(items) => {
                items.iter().try_for_each(|item| self.count(item, depth + 1, place))?;
            }
            Value::Map(entries) => {
                for (key, value) in entries {
                    self.copied += key.len();
                    self.count(value, depth + 1, place)?;
                }
            }
        }
        Ok(())
    }
}

impl Node {
    pub(super) fn error(&self, text: impl Display) -> Failure {
        self.place.error(text)
    }

    pub(super) fn text(&self) -> Outcome<&str> {
        match &self.value {
            Value::Text(text) => Ok(text),
            Value::Null => Err(self.error("a value is missing")),
            Value::List(_) | Value::Map(_) => Err(self.error("expected a single value")),
        }
    }

    pub(super) fn parsed<T: FromStr<Err: Display>>(&self) -> Outcome<T> {
        self.text()?.parse().map_err(|error| self.error(error))
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    /// The items of a list. A single value counts as a list.
    pub(super) fn items(&self) -> &[Self] {
        match &self.value {
            Value::Null => &[],
            Value::List(items) => items,
            Value::Text(_) | Value::Map(_) => std::slice::from_ref(self),
        }
    }

    /// The value of a setting. Kafka separates the items of a list with commas.
    pub(super) fn setting(&self) -> Outcome<String> {
        let Value::List(items) = &self.value else { return Ok(self.text()?.to_owned()) };
        Ok(items.iter().map(Self::text).collect::<Outcome<Vec<_>>>()?.join(","))
    }

    pub(super) fn entries(&self) -> Outcome<&[(String, Self)]> {
        match &self.value {
            Value::Null => Ok(&[]),
            Value::Map(entries) => Ok(entries),
            Value::Text(_) | Value::List(_) => Err(self.error("expected lines with `name: value`")),
        }
    }

    /// Fails if the mapping has another key.
    pub(super) fn only(&self, known: &[&str]) -> Outcome {
        match self.entries()?.iter().find(|(key, _)| !known.contains(&key.as_str())) {
            Some((key, node)) => Err(node.error(unknown(key, known))),
            None => Ok(()),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Value::Map(entries) = &self.value else { return None };
        entries.iter().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    pub(super) fn need(&self, key: &str) -> Outcome<&Self> {
        self.get(key).ok_or_else(|| self.error(format!("{key} is missing")))
    }

    pub(super) fn text_or<'a>(&'a self, key: &str, default: &'a str) -> Outcome<&'a str> {
        self.get(key).map_or(Ok(default), Self::text)
    }

    pub(super) fn items_of(&self, key: &str) -> &[Self] {
        self.get(key).map(Self::items).unwrap_or_default()
    }

    pub(super) fn entries_of(&self, key: &str) -> Outcome<&[(String, Self)]> {
        Ok(self.get(key).map(Self::entries).transpose()?.unwrap_or_default())
    }
}
