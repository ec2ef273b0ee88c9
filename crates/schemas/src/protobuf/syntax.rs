//! A `.proto` file as it is written, without comments. Names are not resolved.

use super::camel_case;

/// The highest number of a field, which ranges call `max`.
pub(super) const NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, Debug, Default)]
pub(super) struct File {
    /// `proto2`, `proto3`, the year of an edition, or empty.
    pub(super) syntax: String,
    pub(super) package: String,
    /// `public`, `weak` or nothing, and the path.
    pub(super) imports: Vec<(&'static str, String)>,
    /// The options, types and extensions of the file.
    pub(super) body: Message,
    pub(super) services: Vec<Service>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) options: Options,
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<(String, Options)>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    /// A list for each statement.
    pub(super) reserved: Vec<Vec<Reserved>>,
    /// The numbers that are left to extensions.
    pub(super) ranges: Vec<(Vec<Reserved>, Options)>,
    /// Other messages, and the fields that they get.
    pub(super) extends: Vec<(String, Vec<Field>)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Field {
    pub(super) label: Label,
    /// The type of the keys, if it is a map.
    pub(super) key: Option<String>,
    /// The type.
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Options,
    pub(super) oneof: Option<usize>,
    /// Whether the field declares its type. That message is among those of the parent.
    pub(super) is_group: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Label {
    #[default]
    None,
    Optional,
    Required,
    Repeated,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) options: Options,
    pub(super) values: Vec<(String, i32, Options)>,
    pub(super) reserved: Vec<Vec<Reserved>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Reserved {
    /// The first and the last number.
    Range(i32, i32),
    Name(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) options: Options,
    pub(super) methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub(super) struct Method {
    pub(super) name: String,
    /// The request and the response: whether it is a stream, and its type.
    pub(super) messages: [(bool, String); 2],
    pub(super) options: Options,
}

/// Names such as `deprecated` or `(confluent.field_meta).tags`, with their values.
pub(super) type Options = Vec<(String, Constant)>;

#[derive(Clone, Debug)]
pub(super) enum Constant {
    Text(Vec<u8>),
    /// A number, a flag or the value of an enum.
    Word(String),
    Message(Options),
    List(Vec<Constant>),
}

/// The options that a descriptor keeps in the field itself, in the order in which they are printed.
pub(super) const PSEUDO_OPTIONS: [&str; 2] = ["default", "json_name"];

/// The value of an option, if it is a text or a word.
pub(super) fn option<'a>(options: &'a Options, name: &str) -> Option<&'a str> {
    match &options.iter().find(|(known, _)| known == name)?.1 {
        Constant::Text(bytes) => std::str::from_utf8(bytes).ok(),
        Constant::Word(word) => Some(word),
        Constant::Message(_) | Constant::List(_) => None,
    }
}

impl File {
    pub(super) fn is_edition(&self) -> bool {
        self.syntax.starts_with("20")
    }
}

impl Message {
    pub(super) fn is_entry(&self) -> bool {
        option(&self.options, "map_entry") == Some("true")
            && self.fields.iter().map(|it| it.number).eq([1, 2])
    }
}

impl Field {
    /// The message that the compiler generates for a map.
    pub(super) fn entry(&self) -> Option<Message> {
        let field = |number, name: &str, kind: &String| Self {
            number,
            name: name.to_owned(),
            kind: kind.clone(),
            ..Self::default()
        };
        Some(Message {
            fields: vec![field(1, "key", self.key.as_ref()?), field(2, "value", &self.kind)],
            name: camel_case(&format!("_{}_Entry", self.name)),
            options: vec![("map_entry".to_owned(), Constant::Word("true".to_owned()))],
            ..Message::default()
        })
    }

    /// The label and the type, with a map as repeated entries.
    pub(super) fn expanded(&self) -> (Label, String) {
        self.entry()
            .map_or_else(|| (self.label, self.kind.clone()), |entry| (Label::Repeated, entry.name))
    }
}

impl Label {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Optional => "optional",
            Self::Required => "required",
            Self::Repeated => "repeated",
        }
    }
}
