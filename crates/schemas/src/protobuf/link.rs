//! Adds the types of a file to those of its imports, and finds the flaws that a compiler would report.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::syntax::{self, File, Label, NUMBER_MAX, Reserved, option};
use super::types::{Enum, Field, Kind, Message, Scalar, Types};
use super::{camel_case, parse, within};
use crate::limits::{self, Steps};

/// <https://protobuf.dev/programming-guides/proto3/#assigning>
const OWN_NUMBERS: RangeInclusive<i32> = 19_000..=19_999;

impl Types {
    /// Returns the messages at the top of the file.
    pub(super) fn link(&mut self, file: &File) -> Result<Vec<usize>, String> {
        parse::check_nesting(file.package.matches('.').count())?;
        self.flaw = None;
        let mut linker =
            Linker { types: self, file, declared: BTreeSet::new(), steps: Steps::default() };
        // A field can use a type that follows it.
        let top = linker.declare(&file.package, &file.body)?;
        linker.define(&file.package, &file.body, &top)?;
        Ok(top)
    }
}

struct Linker<'a> {
    types: &'a mut Types,
    file: &'a File,
    declared: BTreeSet<String>,
    steps: Steps,
}

impl Linker<'_> {
    fn flaw(&mut self, text: std::fmt::Arguments<'_>) {
        self.types.flaw.get_or_insert_with(|| text.to_string());
    }

    fn count(&mut self) -> Result<(), String> {
        self.types.parts += 1;
        limits::check_parts(self.types.parts)
    }

    fn name(&mut self, name: String, kind: Kind) -> Result<String, String> {
        self.count()?;
        limits::check_name(&name)?;
        if !self.declared.insert(name.clone()) {
            self.flaw(format_args!("the type {name} is defined twice"));
        }
        self.types.names.insert(name.clone(), kind);
        Ok(name)
    }

    /// Adds the types within `parent`, without fields. The entries of maps follow the other messages,
    /// so that these keep the positions that they have in the text.
    fn declare(&mut self, scope: &str, parent: &syntax::Message) -> Result<Vec<usize>, String> {
        for it in &parent.enums {
            let name = self.name(within(scope, &it.name), Kind::Enum(self.types.enums.len()))?;
            let mut linked = Enum { name, ..Enum::default() };
            for (name, number, _) in &it.values {
                linked.names.entry(*number).or_insert_with(|| name.clone());
                if linked.numbers.insert(name.clone(), *number).is_some() {
                    self.flaw(format_args!("{} has the name {name} twice", linked.name));
                }
            }
            if self.file.syntax == "proto3" && !linked.names.contains_key(&0) {
                self.flaw(format_args!("{} lacks the value 0, which proto3 requires", linked.name));
            }
            self.types.enums.push(linked.into());
        }
        let mut indexes = Vec::new();
        for it in parent.messages.iter().chain(&entries(parent)) {
            let (index, is_entry) = (self.types.messages.len(), it.is_entry());
            let name = self.name(
                within(scope, &it.name),
                if is_entry { Kind::Entry(index) } else { Kind::Message(index) },
            )?;
            self.types.messages.push(Arc::default());
            let nested = self.declare(&name, it)?;
            let oneofs = it.oneofs.iter().map(|it| it.0.clone()).collect();
            self.types.messages[index] =
                Message { name, nested, oneofs, is_entry, ..Message::default() }.into();
            indexes.push(index);
        }
        Ok(indexes)
    }

    fn define(
        &mut self,
        scope: &str,
        parent: &syntax::Message,
        indexes: &[usize],
    ) -> Result<(), String> {
        for (it, &index) in parent.messages.iter().chain(&entries(parent)).zip(indexes) {
            let name = within(scope, &it.name);
            for field in &it.fields {
                self.check_reserved(it, field)?;
                let field = self.field(&name, field);
                self.add(index, field)?;
            }
            self.define(&name, it, &self.types.messages[index].nested.clone())?;
        }
        for (extended, fields) in &parent.extends {
            let Kind::Message(index) = self.types.resolve(scope, extended) else {
                self.flaw(format_args!("the message {extended} is unknown"));
                continue;
            };
            for field in fields {
                let name = format!("[{}]", within(scope, &field.name));
                let field = Field {
                    json_name: name.clone(),
                    name,
                    is_implicit: false,
                    ..self.field(scope, field)
                };
                // A client can register a well-known file with its extensions.
                if self.types.messages[index].named(&field.name).is_none() {
                    self.add(index, field)?;
                }
            }
        }
        Ok(())
    }

    fn check_reserved(
        &mut self,
        message: &syntax::Message,
        field: &syntax::Field,
    ) -> Result<(), String> {
        for reserved in message.reserved.iter().flatten() {
            self.steps.add(1)?;
            let is_hit = match reserved {
                Reserved::Range(first, last) => (*first..=*last).contains(&field.number),
                Reserved::Name(name) => *name == field.name,
            };
            if is_hit {
                self.flaw(format_args!(
                    "{}.{} has a reserved name or number",
                    message.name, field.name
                ));
            }
        }
        Ok(())
    }

    fn field(&mut self, scope: &str, field: &syntax::Field) -> Field {
        let (label, named) = field.expanded();
        let (name, kind) = (&field.name, self.types.resolve(scope, &named));
        let is_proto3 = self.file.syntax == "proto3";
        if kind == Kind::Unknown {
            self.flaw(format_args!(
                "the type {named} of {scope}.{name} is neither in the schema nor in its references"
            ));
        }
        if !(1..=NUMBER_MAX).contains(&field.number) {
            self.flaw(format_args!(
                "the number of {scope}.{name} is not between 1 and {NUMBER_MAX}"
            ));
        }
        if OWN_NUMBERS.contains(&field.number) {
            self.flaw(format_args!("the number of {scope}.{name} is reserved for Protobuf itself"));
        }
        if field.oneof.is_some() && label == Label::Repeated {
            self.flaw(format_args!("{scope}.{name} is repeated, which a oneof does not allow"));
        }
        if let Some(key) = &field.key
            && !matches!(self.types.resolve(scope, key), Kind::Scalar(it) if !matches!(it, Scalar::Double | Scalar::Float | Scalar::Bytes))
        {
            self.flaw(format_args!("the keys of {scope}.{name} are no integers, flags or strings"));
        }
        if is_proto3 && label == Label::Required {
            self.flaw(format_args!("{scope}.{name} is required, which proto3 does not allow"));
        }
        let is_simple = matches!(kind, Kind::Scalar(_) | Kind::Enum(_));
        let is_number = is_simple && !matches!(kind, Kind::Scalar(Scalar::Text | Scalar::Bytes));
        let packs = option(&field.options, "packed")
            .map_or(is_proto3 || self.file.is_edition(), |it| it == "true");
        Field {
            name: name.clone(),
            json_name: option(&field.options, "json_name")
                .map_or_else(|| camel_case(name), str::to_owned),
            number: field.number.unsigned_abs().into(),
            label,
            kind,
            oneof: field.oneof,
            is_group: field.is_group
                || option(&field.options, "features.message_encoding") == Some("DELIMITED"),
            is_packed: is_number && packs,
            is_implicit: is_simple && is_proto3 && label == Label::None && field.oneof.is_none(),
        }
    }

    fn add(&mut self, index: usize, field: Field) -> Result<(), String> {
        self.count()?;
        let message = Arc::make_mut(&mut self.types.messages[index]);
        let at = message.fields.len();
        let has_name = message.named(&field.name).is_some_and(|it| it.name == field.name);
        if *message.by_number.entry(field.number).or_insert(at) != at || has_name {
            let text =
                || format!("{} has the name or the number of {} twice", message.name, field.name);
            self.types.flaw.get_or_insert_with(text);
        }
        message.by_name.insert(field.name.clone(), at);
        message.by_name.entry(field.json_name.clone()).or_insert(at);
        message.fields.push(field);
        Ok(())
    }
}

pub(super) fn entries(message: &syntax::Message) -> Vec<syntax::Message> {
    message.fields.iter().filter_map(syntax::Field::entry).collect()
}
