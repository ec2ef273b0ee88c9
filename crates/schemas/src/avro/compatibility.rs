//! Whether a reader can resolve all data of a writer.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/#schema-resolution>

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;

use super::{Avro, Field, Kind, Type, split};
use crate::comparison::{Change, Comparison, Incompatibility, Rules};

pub(crate) fn compare(schemas: Change<&Avro>) -> Result<Vec<Incompatibility>, String> {
    let mut rules = Resolution { schemas, state: Comparison::new() };
    rules.visit("", Change { writer: schemas.writer.root, reader: schemas.reader.root })?;
    Ok(rules.state.found)
}

struct Resolution<'a> {
    schemas: Change<&'a Avro>,
    state: Comparison<usize>,
}

impl Rules for Resolution<'_> {
    type Key = usize;

    fn comparison(&mut self) -> &mut Comparison<usize> {
        &mut self.state
    }

    fn apply(&mut self, pair: Change<usize>) -> Result<(), String> {
        let writer = &self.schemas.writer.types[pair.writer];
        let reader = &self.schemas.reader.types[pair.reader];
        self.state.steps.add(reader.notes.aliases.len())?;
        let (written, read) = (writer.name(), reader.name());
        let is_same_kind = writer.kind.word() == reader.kind.word();
        if is_same_kind && !reader.accepts_name(written) {
            self.state.report("NAME_MISMATCH", format_args!("{read} has no alias {written}"));
        }
        // The reader would see other amounts: https://avro.apache.org/docs/1.12.0/specification/#decimal
        if let (Some(old), Some(new)) = (writer.scale(), reader.scale())
            && old != new
        {
            self.state.report(
                "TYPE_MISMATCH",
                format_args!("a decimal with the scale {old} is read with {new}"),
            );
        }
        match (&writer.kind, &reader.kind) {
            (Kind::Union(writer), Kind::Union(reader)) => {
                self.unions(pair, Change { writer, reader })?
            }
            (Kind::Union(all), _) => {
                all.iter().try_for_each(|it| self.visit("", Change { writer: *it, ..pair }))?;
            }
            (_, Kind::Union(all)) => self.branch(pair.writer, all)?,
            (&Kind::Array(writer), &Kind::Array(reader)) => {
                self.visit("items", Change { writer, reader })?
            }
            (&Kind::Map(writer), &Kind::Map(reader)) => {
                self.visit("values", Change { writer, reader })?
            }
            (Kind::Record(writer), Kind::Record(reader)) => {
                self.fields(Change { writer, reader })?
            }
            (Kind::Fixed(old), Kind::Fixed(new)) if old != new => {
                self.state
                    .report("FIXED_SIZE_MISMATCH", format_args!("{old} bytes are read as {new}"));
            }
            (Kind::Enum { symbols: written, .. }, Kind::Enum { symbols, default: None }) => {
                self.state.steps.add(written.len() + symbols.len())?;
                let known: BTreeSet<_> = symbols.iter().map(String::as_str).collect_tree();
                for symbol in written.iter().filter(|it| !known.contains(it.as_str())) {
                    self.state.report(
                        "MISSING_ENUM_SYMBOLS",
                        format_args!("the reader lacks the symbol {symbol}"),
                    );
                }
            }
            (Kind::Int, Kind::Long)
            | (Kind::Int | Kind::Long, Kind::Float)
            | (Kind::Int | Kind::Long | Kind::Float, Kind::Double)
            | (Kind::Text | Kind::Bytes, Kind::Text | Kind::Bytes) => {}
            _ if is_same_kind => {}
            _ => self
                .state
                .report("TYPE_MISMATCH", format_args!("{written} cannot be read as {read}")),
        }
        Ok(())
    }
}

impl Resolution<'_> {
    /// Tries the branch with the same name first, so that the cost does not grow with their square.
    fn unions(&mut self, pair: Change<usize>, branches: Change<&Vec<usize>>) -> Result<(), String> {
        let Change { writer: written, reader: read } = self.schemas;
        self.state.steps.add(branches.reader.len())?;
        let named: BTreeMap<_, _> =
            branches.reader.iter().map(|it| (read.types[*it].name(), *it)).collect_tree();
        for &writer in branches.writer {
            let same = named.get(written.types[writer].name());
            if !self.any_fits(&mut same.map(|&reader| Change { writer, reader }).into_iter())? {
                self.visit("", Change { writer, ..pair })?;
            }
        }
        Ok(())
    }

    fn branch(&mut self, writer: usize, branches: &[usize]) -> Result<(), String> {
        let (name, types) = (self.schemas.writer.types[writer].name(), &self.schemas.reader.types);
        self.state.steps.add(branches.iter().map(|it| 1 + types[*it].notes.aliases.len()).sum())?;
        let may_fit =
            |it: &&usize| types[**it].full_name.is_none() || types[**it].accepts_name(name);
        if self.any_fits(
            &mut branches.iter().filter(may_fit).map(|&reader| Change { writer, reader }),
        )? {
            return Ok(());
        }
        self.state
            .report("MISSING_UNION_BRANCH", format_args!("no branch of the reader reads {name}"));
        // The branch with the same name shows the cause.
        match branches.iter().find(|it| types[**it].name() == name) {
            Some(&reader) => self.visit("", Change { writer, reader }),
            None => Ok(()),
        }
    }

    fn fields(&mut self, fields: Change<&Vec<Field>>) -> Result<(), String> {
        self.state.steps.add(fields.writer.len())?;
        let written: BTreeMap<_, _> =
            fields.writer.iter().map(|it| (it.name.as_str(), it.index)).collect_tree();
        for Field { name, index, default, notes, .. } in fields.reader {
            self.state.steps.add(1 + notes.aliases.len())?;
            match [name].into_iter().chain(&notes.aliases).find_map(|it| written.get(it.as_str())) {
                Some(&writer) => self.visit(name, Change { writer, reader: *index })?,
                None if default.is_some() => {}
                None => self.state.report(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    format_args!("the field {name} has no default, and the writer lacks it"),
                ),
            }
        }
        Ok(())
    }
}

impl Type {
    /// Namespaces can differ.
    fn accepts_name(&self, written: &str) -> bool {
        split(self.name()).1 == split(written).1
            || self.notes.aliases.iter().any(|it| it == written)
    }
}
