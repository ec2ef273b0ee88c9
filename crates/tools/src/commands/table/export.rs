//! Reads the rows of an export, with the readers of `produce`.

use std::collections::BTreeMap;

use kalda_iceberg::Type;
use kalda_json::{Json, Tape};

use super::compare::{Columns, no_space};
use super::join::{BYTES_MAX, Side};
use super::typing::Reader;
use super::values::{Tag, put};
use crate::commands::produce::cells::Notation;
use crate::commands::produce::csv::{BETWEEN_CELLS, Csv};
use crate::commands::produce::input::{self, Block, Layout, Piece};
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::options::Parsed;

const NO_OBJECT: &str = "it is not one JSON object. JSON lines have no array around them, no bare NaN or Infinity, and no escapes of COPY; CSV can have all values";

/// A file whose columns are known.
pub(super) struct Export<'a> {
    path: &'a str,
    pub(super) is_csv: bool,
    /// Those of the first row. Empty if the file is.
    pub(super) names: Vec<String>,
    reader: Reader,
    blocks: tokio::sync::mpsc::Receiver<Block>,
    pieces: std::vec::IntoIter<Piece>,
    /// A row that has been read for its names.
    first: Option<Piece>,
}

impl<'a> Export<'a> {
    pub(super) fn open(parsed: &Parsed, path: &'a str) -> Outcome<Self> {
        let is_json =
            [".json", ".jsonl", ".ndjson"].iter().any(|end| path.to_lowercase().ends_with(end));
        let (is_csv, mut csv) = (!is_json && !parsed.has("json-lines"), Csv::of(parsed)?);
        csv.is_plain = true;
        let (csv, encoding) = (is_csv.then_some(csv), input::encoding(parsed)?);
        let layout = Layout { delimiter: b"\n".into(), csv, is_text: true, encoding };
        let (reader, blocks) = (
            Reader::new(Notation::of(parsed)?),
            layout.open(Some(path).filter(|path| *path != "-"))?,
        );
        let (names, pieces, first) = Default::default();
        let mut export = Self { path, is_csv, names, reader, blocks, pieces, first };
        let Some(first) = export.next()? else { return Ok(export) };
        let text = export.text(&first)?;
        if is_csv {
            export.names = text.split(BETWEEN_CELLS).skip(1).map(str::to_owned).collect();
        } else {
            let tape = kalda_json::borrow(text).ok();
            let row = tape
                .as_ref()
                .and_then(|tape| tape.root().as_object())
                .ok_or_else(|| export.fail(&first, NO_OBJECT))?;
            export.names = row.properties().map(|(name, _)| name.to_owned()).collect();
            export.first = Some(first);
        }
        Ok(export)
    }

    /// Also returns why a value did not fit, for each column that had such a value.
    pub(super) fn read(mut self, columns: &Columns) -> Outcome<(Side, BTreeMap<usize, String>)> {
        let (mut side, mut flaws, mut row) =
            (Side::new(BYTES_MAX), BTreeMap::new(), [Vec::new(), Vec::new()]);
        while let Some(piece) = self.next()? {
            let text = self.text(&piece)?;
            let tape = (!self.is_csv).then(|| kalda_json::borrow(text).ok()).flatten();
            let mut values = Vec::with_capacity(self.names.len());
            if self.is_csv {
                let is_null = |cell: &str| {
                    columns.is_empty_null && cell.is_empty() || self.reader.notation.is_null(cell)
                };
                let cells = text.split([BETWEEN_CELLS]).skip(1);
                values.extend(
                    cells.map(|cell| if is_null(cell) { Json::Null } else { Json::String(cell) }),
                );
            } else {
                self.properties(tape.as_ref(), &mut values)
                    .map_err(|why| self.fail(&piece, why))?;
            }
            row.iter_mut().for_each(Vec::clear);
            for (at, column) in columns.all.iter().enumerate() {
                let out = &mut row[usize::from(at >= columns.key_count)];
                match values[column.position] {
                    // Keys must be equal in their bytes.
                    Json::Number(number) if at < columns.key_count => {
                        self.reader.put(column.kind(), Json::String(number.as_str()), out)
                    }
                    Json::String("\\x")
                        if columns.is_empty_null && *column.kind() == Type::Bytes =>
                    {
                        put(Tag::Null, &[], out)
                    }
                    value => self.reader.put(column.kind(), value, out),
                }
                if let Some(flaw) = self.reader.flaw.take() {
                    flaws.entry(at).or_insert(flaw);
                }
            }
            side.add(&row[0], &row[1]).map_err(|error| no_space(&error))?;
        }
        Ok((side, flaws))
    }

    /// Appends a value for each of the names.
    fn properties<'t>(
        &self,
        tape: Option<&'t Tape<'_>>,
        values: &mut Vec<Json<'t>>,
    ) -> Result<(), &'static str> {
        let object = tape
            .and_then(|tape| tape.root().as_object())
            .filter(|_| !self.names.is_empty())
            .ok_or(NO_OBJECT)?;
        let (mut finder, mut used) = (object.finder(), 0);
        values.extend(
            self.names
                .iter()
                .map(|name| finder.get(name).inspect(|_| used += 1).unwrap_or(Json::Null)),
        );
        match used == object.properties().len() {
            true => Ok(()),
            false => Err("it has a column that the first row lacks. Export NULL as null"),
        }
    }

    /// The next row that is not blank.
    fn next(&mut self) -> Outcome<Option<Piece>> {
        let is_filled =
            |piece: &Piece| !piece.content.as_ref().is_ok_and(|text| text.trim_ascii().is_empty());
        loop {
            if let Some(piece) = self.first.take().or_else(|| self.pieces.find(is_filled)) {
                return Ok(Some(piece));
            }
            let Some(block) = self.blocks.blocking_recv() else { return Ok(None) };
            self.pieces = block.map_err(|error| unreadable(self.path, &error))?.into_iter();
        }
    }

    fn text<'p>(&self, piece: &'p Piece) -> Outcome<&'p str> {
        let bytes = piece.content.as_ref().map_err(|why| self.fail(piece, why))?;
        kalda_json::utf8(bytes)
            .ok_or_else(|| self.fail(piece, "it is not UTF-8. Name its encoding with --encoding"))
    }

    fn fail(&self, Piece { line, .. }: &Piece, why: &str) -> Failure {
        let advice = if self.is_csv && *line == 1 {
            " If the file has JSON lines, add --json-lines."
        } else {
            ""
        };
        Failure::Message(format!("Line {line} of {}: {why}.{advice}", self.path))
    }
}
