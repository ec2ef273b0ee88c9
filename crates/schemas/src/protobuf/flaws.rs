//! The flaws of a linked file that concern its imports and its options. A compiler refuses them, but registries have
//! stored such files, so they count only for a new schema.

use std::collections::BTreeSet;

use kalda_model::Tree as _;

use super::syntax::{Message, Options};
use super::types::{Kind, Types};
use super::{Protobuf, options};

/// Confluent's serializers register no file with these prefixes (`skip.known.types`).
const BUILT_IN: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];

/// What the references of a file provide.
#[derive(Debug, Default)]
pub(super) struct Supplied {
    /// Their names.
    pub(super) files: BTreeSet<String>,
    /// What they pass on with `import public`.
    pub(super) public: BTreeSet<String>,
}

impl Protobuf {
    pub(crate) fn flaw(&self) -> Option<String> {
        let of_options = || self.wrong_option("FileOptions", &self.file.body);
        let missing = || self.missing_reference().or_else(|| self.missing_import());
        self.types.flaw.clone().or_else(missing).or_else(of_options)
    }

    /// The imports that need a reference.
    pub(crate) fn imports(&self) -> impl Iterator<Item = &String> {
        let paths = self.file.imports.iter().map(|(_, path)| path);
        paths.filter(|path| !BUILT_IN.iter().any(|it| path.starts_with(it)))
    }

    fn missing_reference(&self) -> Option<String> {
        let path = self.imports().find(|path| !self.supplied.files.contains(*path))?;
        Some(format!("the import {path} needs a reference with this name"))
    }

    fn missing_import(&self) -> Option<String> {
        let known = Types::well_known();
        let imports = self.file.imports.iter().map(|(_, path)| path).chain(&self.supplied.public);
        let imports = BTreeSet::of(imports);
        let mut fields = self.types.messages[self.first_own..].iter().flat_map(|it| &it.fields);
        fields.find_map(|field| {
            let name = match field.kind {
                Kind::Message(index) => &known.messages.get(index)?.name,
                Kind::Enum(index) => &known.enums.get(index)?.name,
                Kind::Scalar(_) | Kind::Entry(_) | Kind::Unknown => return None,
            };
            let file = file_of(name).filter(|file| !imports.contains(file))?;
            Some(format!("the type {name} needs `import \"{file}\";`"))
        })
    }

    /// `kind` is the message of `descriptor.proto` with the options of `parent`.
    fn wrong_option(&self, kind: &str, parent: &Message) -> Option<String> {
        let check = |kind, all: &Options| options::wrong(&self.types, Types::descriptor(kind), all);
        let values = || parent.enums.iter().flat_map(|it| &it.values);
        check(kind, &parent.options)
            .or_else(|| parent.fields.iter().find_map(|it| check("FieldOptions", &it.options)))
            .or_else(|| parent.enums.iter().find_map(|it| check("EnumOptions", &it.options)))
            .or_else(|| values().find_map(|it| check("EnumValueOptions", &it.2)))
            .or_else(|| {
                parent.messages.iter().find_map(|it| self.wrong_option("MessageOptions", it))
            })
    }
}

/// The file of a type of Google. Confluent's own files have other paths in each language.
fn file_of(name: &str) -> Option<String> {
    let mut parts = name.strip_prefix("google.")?.split('.');
    let (package, top) = (parts.next()?, parts.next()?);
    let file = match (package, top) {
        ("type", "DateTime" | "TimeZone") => "datetime".to_owned(),
        ("type", "DayOfWeek" | "LatLng" | "TimeOfDay") => top.to_lowercase(),
        ("type", _)
        | (_, "Any" | "Duration" | "Empty" | "FieldMask" | "SourceContext" | "Timestamp") => {
            snake_case(top)
        }
        (_, "Api" | "Method" | "Mixin") => "api".to_owned(),
        (_, "Struct" | "Value" | "ListValue" | "NullValue") => "struct".to_owned(),
        (_, "Type" | "Field" | "Enum" | "EnumValue" | "Option" | "Syntax") => "type".to_owned(),
        _ if top.ends_with("Value") => "wrappers".to_owned(),
        _ => "descriptor".to_owned(),
    };
    Some(format!("google/{package}/{file}.proto"))
}

/// `FieldMask` becomes `field_mask`.
fn snake_case(name: &str) -> String {
    let parts = name.chars().flat_map(|it| [it.is_uppercase().then_some('_'), Some(it)]);
    String::from_iter(parts.flatten().skip(1)).to_lowercase()
}
