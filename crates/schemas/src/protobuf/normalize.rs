//! The normal form of a `.proto` file: full names, maps instead of their entries, and a fixed order
//! of imports, options and fields. Messages keep their order, because records refer to it.

use super::syntax::{Constant, Field, File, Label, Message, Options, Reserved, option};
use super::types::{Kind, Types};
use super::{camel_case, options, within};

pub(super) fn file(file: &File, types: &Types) -> File {
    let mut file = file.clone();
    if file.syntax == "proto2" {
        file.syntax.clear();
    }
    file.imports.sort_unstable();
    file.imports.dedup();
    let scope = Scope { types, name: &file.package };
    scope.message(&mut file.body, "FileOptions");
    for service in &mut file.services {
        scope.options(&mut service.options, "ServiceOptions");
        for method in &mut service.methods {
            scope.options(&mut method.options, "MethodOptions");
            method.messages.iter_mut().for_each(|it| it.1 = types.qualified(scope.name, &it.1));
        }
    }
    file
}

struct Scope<'a> {
    types: &'a Types,
    name: &'a str,
}

impl Scope<'_> {
    fn message(&self, message: &mut Message, options: &str) {
        self.options(&mut message.options, options);
        self.fields(&mut message.fields);
        single(&mut message.reserved);
        // A oneof stands where its first field does.
        let mut oneofs = std::mem::take(&mut message.oneofs);
        let mut positions = vec![None; oneofs.len()];
        for at in message.fields.iter_mut().filter_map(|it| it.oneof.as_mut()) {
            *at = *positions[*at].get_or_insert_with(|| {
                message.oneofs.push(std::mem::take(&mut oneofs[*at]));
                message.oneofs.len() - 1
            });
        }
        for (name, fields) in &mut message.extends {
            *name = self.types.qualified(self.name, name);
            self.fields(fields);
        }
        for it in &mut message.enums {
            self.options(&mut it.options, "EnumOptions");
            single(&mut it.reserved);
            // The first value is the default.
            if let Some((_, others)) = it.values.split_first_mut() {
                others.sort_unstable_by(|a, b| (a.1, &a.0).cmp(&(b.1, &b.0)));
            }
            it.values.iter_mut().for_each(|it| self.options(&mut it.2, "EnumValueOptions"));
        }
        message.messages.retain(|it| !it.is_entry());
        for it in &mut message.messages {
            Scope { types: self.types, name: &within(self.name, &it.name) }
                .message(it, "MessageOptions");
        }
    }

    fn fields(&self, fields: &mut [Field]) {
        fields.sort_unstable_by_key(|it| it.number);
        for field in fields {
            if option(&field.options, "json_name") == Some(&camel_case(&field.name)) {
                field.options.retain(|it| it.0 != "json_name");
            }
            self.options(&mut field.options, "FieldOptions");
            if let Kind::Entry(index) = self.types.resolve(self.name, &field.kind) {
                let part = |at: usize| {
                    self.types
                        .qualified("", self.types.name(self.types.messages[index].fields[at].kind))
                };
                (field.label, field.key, field.kind) = (Label::None, Some(part(0)), part(1));
            } else if !field.is_group {
                field.kind = self.types.qualified(self.name, &field.kind);
            }
        }
    }

    fn options(&self, all: &mut Options, kind: &str) {
        if all.is_empty() {
            return;
        }
        // The way through the descriptor joins the parts of an option, and spells it in one way.
        let (known, others) = options::to_json(self.types, self.name, Types::descriptor(kind), all);
        *all = options::from_json(self.types, Types::descriptor(kind), &known);
        all.extend(others);
        sort(all);
    }
}

fn sort(options: &mut Options) {
    options.sort_by(|a, b| a.0.trim_start_matches('(').cmp(b.0.trim_start_matches('(')));
    for (_, value) in options {
        let values = match value {
            Constant::List(all) => all,
            one => std::slice::from_mut(one),
        };
        for value in values {
            if let Constant::Message(fields) = value {
                sort(fields);
            }
        }
    }
}

/// Gives each range and name a statement of its own.
fn single(statements: &mut Vec<Vec<Reserved>>) {
    let mut all = statements.concat();
    all.sort_unstable();
    *statements = all.into_iter().map(|it| vec![it]).collect();
}
