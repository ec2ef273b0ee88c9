//! Whether the messages of one file can read the data of another one.
//!
//! <https://protobuf.dev/programming-guides/proto3/#updating>

use std::collections::BTreeSet;

use kalda_model::CollectTree as _;

use super::syntax::Label;
use super::types::{Field, Kind, Message, Scalar};
use super::{Protobuf, within};
use crate::comparison::{Change, Comparison, Incompatibility, Rules};

pub(crate) fn compare(schemas: Change<&Protobuf>) -> Result<Vec<Incompatibility>, String> {
    let mut rules = Wire { schemas, state: Comparison::new() };
    let (written, read) = (&schemas.writer.file.package, &schemas.reader.file.package);
    if written != read {
        rules
            .state
            .report("PACKAGE_CHANGED", format_args!("the package {written:?} is read as {read:?}"));
    }
    for writer in schemas.writer.own_messages() {
        let name =
            schemas.writer.types.messages[writer].name[written.len()..].trim_start_matches('.');
        match schemas.reader.types.names.get(&within(read, name)) {
            Some(&Kind::Message(reader)) if reader >= schemas.reader.first_own => {
                rules.visit(name, Change { writer, reader })?
            }
            _ => rules
                .state
                .report("MESSAGE_REMOVED", format_args!("the reader lacks the message {name}")),
        }
    }
    Ok(rules.state.found)
}

struct Wire<'a> {
    schemas: Change<&'a Protobuf>,
    state: Comparison<usize>,
}

impl Rules for Wire<'_> {
    type Key = usize;

    fn comparison(&mut self) -> &mut Comparison<usize> {
        &mut self.state
    }

    fn apply(&mut self, pair: Change<usize>) -> Result<(), String> {
        let written = &*self.schemas.writer.types.messages[pair.writer];
        let read = &*self.schemas.reader.types.messages[pair.reader];
        self.state.steps.add(written.fields.len() + read.fields.len())?;
        for reader in &read.fields {
            match written.numbered(reader.number) {
                Some(writer) => self.field(Change { writer, reader })?,
                None if reader.label == Label::Required => {
                    self.state.report(
                        "REQUIRED_FIELD_ADDED",
                        format_args!("the writer lacks the field {}", reader.name),
                    );
                }
                None => {}
            }
        }
        self.removals(Change { writer: written, reader: read });
        self.oneofs(Change { writer: written, reader: read });
        Ok(())
    }
}

impl Wire<'_> {
    fn field(&mut self, Change { writer, reader }: Change<&Field>) -> Result<(), String> {
        let (written, read) = (
            self.schemas.writer.types.name(writer.kind),
            self.schemas.reader.types.name(reader.kind),
        );
        let is_same_name = written.rsplit('.').next() == read.rsplit('.').next();
        let code = match (encoding(writer.kind), encoding(reader.kind)) {
            (Kind::Message(_), Kind::Message(_)) if !is_same_name => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(old), Kind::Message(new)) | (Kind::Entry(old), Kind::Entry(new))
                if writer.is_group == reader.is_group =>
            {
                return self.visit(&reader.name, Change { writer: old, reader: new });
            }
            (Kind::Scalar(old), Kind::Scalar(new)) if old != new => "FIELD_SCALAR_KIND_CHANGED",
            (Kind::Scalar(Scalar::Text), Kind::Scalar(_))
            | (Kind::Unknown, _)
            | (_, Kind::Unknown) => return Ok(()),
            (Kind::Scalar(_), Kind::Scalar(_)) => match (writer.label, reader.label) {
                // A reader of one number skips packed ones.
                (Label::Repeated, Label::None) => "FIELD_NUMERIC_LABEL_CHANGED",
                (old, new) if old == new || old == Label::None || new == Label::None => {
                    return Ok(());
                }
                _ => "FIELD_NUMERIC_LABEL_CHANGED",
            },
            _ => "FIELD_KIND_CHANGED",
        };
        let (old, new) = (
            format!("{} {written}", writer.label.word()),
            format!("{} {read}", reader.label.word()),
        );
        self.state.report(
            code,
            format_args!(
                "the field {} is written as {} and read as {}",
                reader.name,
                old.trim(),
                new.trim()
            ),
        );
        Ok(())
    }

    fn removals(&mut self, Change { writer, reader }: Change<&Message>) {
        let is_kept = |field: &&Field| reader.numbered(field.number).is_some();
        // A oneof can go only as a whole.
        let kept =
            writer.fields.iter().filter(is_kept).filter_map(|it| Some(&writer.oneofs[it.oneof?]));
        let kept: BTreeSet<_> = kept.chain(&reader.oneofs).map(String::as_str).collect_tree();
        for field in writer.fields.iter().filter(|it| !is_kept(it)) {
            let code = match field.oneof {
                Some(at) if kept.contains(writer.oneofs[at].as_str()) => "ONEOF_FIELD_REMOVED",
                _ if field.label == Label::Required => "REQUIRED_FIELD_REMOVED",
                _ => continue,
            };
            self.state.report(code, format_args!("the reader lacks the field {}", field.name));
        }
    }

    /// A oneof keeps one value, so the writer must not be able to set two of its fields.
    fn oneofs(&mut self, Change { writer, reader }: Change<&Message>) {
        let mut firsts: Vec<Option<&Field>> = vec![None; reader.oneofs.len()];
        for (at, field) in
            reader.fields.iter().filter_map(|it| Some((it.oneof?, writer.numbered(it.number)?)))
        {
            let first = *firsts[at].get_or_insert(field);
            let code = match (first.oneof, field.oneof) {
                (None, None) if first.number != field.number => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                (one, other) if one != other => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            self.state.report(
                code,
                format_args!("the writer can set both {} and {}", first.name, field.name),
            );
        }
    }
}

/// One type for all that have the same bytes.
fn encoding(kind: Kind) -> Kind {
    Kind::Scalar(match kind {
        Kind::Enum(_)
        | Kind::Scalar(Scalar::Int32 | Scalar::UInt32 | Scalar::UInt64 | Scalar::Boolean) => {
            Scalar::Int64
        }
        Kind::Scalar(Scalar::SInt32) => Scalar::SInt64,
        Kind::Scalar(Scalar::SFixed32) => Scalar::Fixed32,
        Kind::Scalar(Scalar::SFixed64) => Scalar::Fixed64,
        Kind::Scalar(Scalar::Bytes) => Scalar::Text,
        other => return other,
    })
}
