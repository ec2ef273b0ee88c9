//! Protobuf schemas. A file is parsed into its `syntax`, which is printed, and linked into `types`,
//! which convert and compare data.
//!
//! <https://protobuf.dev/reference/protobuf/proto3-spec/>

mod columns;
mod compatibility;
mod decode;
mod encode;
mod flaws;
mod from_descriptor;
mod link;
mod normalize;
mod options;
mod parse;
mod print;
mod slot;
mod special;
mod syntax;
mod to_descriptor;
mod tokens;
mod types;

use std::collections::VecDeque;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::{Form, Import, json};
pub(crate) use compatibility::compare;
use flaws::Supplied;
use syntax::File;
use types::Types;

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: File,
    types: Types,
    /// The messages of the file itself, without nested ones.
    top: Vec<usize>,
    /// The messages below this index belong to imports.
    first_own: usize,
    supplied: Supplied,
}

impl Protobuf {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        let (mut types, mut supplied) = (Types::well_known().clone(), Supplied::default());
        // Some clients register this file too. Options must extend the known one.
        for import in imports.iter().filter(|it| it.name != "google/protobuf/descriptor.proto") {
            let file = read(import.text, &types).map_err(json::at(import.name))?;
            types.link(&file)?;
            supplied.files.insert(import.name.to_owned());
            supplied
                .public
                .extend(file.imports.into_iter().filter(|it| it.0 == "public").map(|it| it.1));
        }
        let (file, first_own) = (read(text, &types)?, types.messages.len());
        let top = types.link(&file)?;
        Ok(Self { file, types, top, first_own, supplied })
    }

    pub(crate) fn message_names(&self) -> Vec<String> {
        self.own_messages().map(|index| self.types.messages[index].name.clone()).collect()
    }

    pub(crate) fn message_count(&self) -> usize {
        self.types.messages.len() - self.first_own
    }

    pub(crate) fn messages(&self) -> Vec<(&str, Vec<usize>)> {
        let (mut all, mut open) = (Vec::new(), VecDeque::from([(Vec::new(), &self.top)]));
        while let Some((outer, indexes)) = open.pop_front() {
            for (at, index) in indexes.iter().enumerate() {
                let (message, position) =
                    (&self.types.messages[*index], [&outer[..], &[at]].concat());
                open.push_back((position.clone(), &message.nested));
                all.extend((!message.is_entry).then_some((&*message.name, position)));
            }
        }
        all
    }

    pub(crate) fn field_numbers(&self) -> impl Iterator<Item = (String, u64)> {
        self.types.messages.iter().flat_map(|message| {
            let name = |at: usize| format!("{}.{}", message.name, message.fields[at].name);
            message.by_number.iter().map(move |(number, at)| (name(*at), *number))
        })
    }

    pub(crate) fn print(&self, form: Form) -> Result<String, String> {
        Ok(match form {
            Form::Canonical | Form::Resolved => print::file(&self.file),
            Form::Normal => print::file(&normalize::file(&self.file, &self.types)),
            Form::Serialized => STANDARD.encode(to_descriptor::file(&self.file, &self.types)?),
        })
    }

    /// The position of the message with this name, which may lack the package.
    pub(crate) fn position(&self, name: &str) -> Option<Vec<usize>> {
        let names = [name.to_owned(), within(&self.file.package, name)];
        names.iter().find_map(|name| self.position_among(&self.top, name))
    }

    fn position_among(&self, indexes: &[usize], name: &str) -> Option<Vec<usize>> {
        indexes.iter().enumerate().find_map(|(at, index)| {
            let message = &self.types.messages[*index];
            let rest = match message.name == name && !message.is_entry {
                true => Vec::new(),
                false => self.position_among(&message.nested, name)?,
            };
            Some([vec![at], rest].concat())
        })
    }

    /// The index of the message at a position.
    pub(crate) fn message_at(&self, position: &[usize]) -> Option<usize> {
        let (first, rest) = position.split_first()?;
        let nested = |outer: usize, at: &usize| self.types.messages[outer].nested.get(*at).copied();
        rest.iter().try_fold(*self.top.get(*first)?, nested)
    }

    fn own_messages(&self) -> impl Iterator<Item = usize> {
        (self.first_own..self.types.messages.len()).filter(|it| !self.types.messages[*it].is_entry)
    }
}

/// Clients without a printer for `.proto` files send the descriptor. No such file is valid Base64.
fn read(text: &str, imported: &Types) -> Result<File, String> {
    match STANDARD.decode(text.trim()) {
        // The parser checks the names.
        Ok(descriptor) => parse::file(&print::file(&from_descriptor::file(&descriptor, imported)?)),
        Err(_) => parse::file(text),
    }
}

fn within(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// `order_id` becomes `orderId`.
fn camel_case(name: &str) -> String {
    let mut is_upper = false;
    let convert = |it: char| {
        let was_upper = std::mem::replace(&mut is_upper, it == '_');
        (!is_upper).then(|| if was_upper { it.to_ascii_uppercase() } else { it })
    };
    name.chars().filter_map(convert).collect()
}
