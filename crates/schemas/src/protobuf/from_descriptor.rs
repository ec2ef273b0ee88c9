//! Reads a `FileDescriptorProto`, which the serializers for Python, JavaScript and .NET register.
//!
//! <https://github.com/protocolbuffers/protobuf/blob/main/src/google/protobuf/descriptor.proto>

use std::collections::BTreeSet;

use kalda_model::CollectTree as _;
use serde_json::Value;

use super::syntax::{
    Constant, Enum, Field, File, Label, Message, Method, Options, Reserved, Service,
};
use super::types::Types;
use super::{decode, options, tokens};

pub(super) fn file(descriptor: &[u8], imported: &Types) -> Result<File, String> {
    let file = read(descriptor, imported)?;
    if !extends(&file.body) {
        return Ok(file);
    }
    // The file may use options that it declares itself.
    let mut types = imported.clone();
    types.link(&file)?;
    read(descriptor, &types)
}

fn extends(message: &Message) -> bool {
    !message.extends.is_empty() || message.messages.iter().any(extends)
}

fn read(descriptor: &[u8], types: &Types) -> Result<File, String> {
    let it = decode::plain(types, Types::descriptor("FileDescriptorProto"), descriptor);
    let it = it.ok_or("the schema is neither a .proto file nor a descriptor")?;
    let it: Value = serde_json::from_str(&it)
        .map_err(|error| format!("the descriptor cannot be read: {error}"))?;
    let edition = it["edition"].as_str().map(|it| it.replace("EDITION_", "").to_lowercase());
    let syntax = edition.unwrap_or_else(|| text(&it["syntax"]));
    let reader = Reader { types, is_proto2: matches!(syntax.as_str(), "" | "proto2") };
    let mut imports = each(&it["dependency"], |path| ("", text(path)));
    for kind in ["public", "weak"] {
        for at in elements(&it[format!("{kind}_dependency")]) {
            imports.get_mut(number(at) as usize).into_iter().for_each(|it| it.0 = kind);
        }
    }
    Ok(File {
        syntax,
        package: text(&it["package"]),
        imports,
        body: reader.declarations(&it, &it["message_type"], "FileOptions"),
        services: each(&it["service"], |it| reader.service(it)),
    })
}

struct Reader<'a> {
    types: &'a Types,
    is_proto2: bool,
}

impl Reader<'_> {
    fn options(&self, owner: &Value, kind: &str) -> Options {
        options::from_json(self.types, Types::descriptor(kind), &owner["options"])
    }

    /// What both a file and a message can contain.
    fn declarations(&self, it: &Value, messages: &Value, options: &str) -> Message {
        let extends = elements(&it["extension"]).chunk_by(|a, b| a["extendee"] == b["extendee"]);
        Message {
            options: self.options(it, options),
            messages: each(messages, |it| self.message(it)),
            enums: each(&it["enum_type"], |it| self.enumeration(it)),
            extends: extends
                .map(|all| {
                    (text(&all[0]["extendee"]), all.iter().map(|it| self.field(it)).collect())
                })
                .collect(),
            ..Message::default()
        }
    }

    fn message(&self, it: &Value) -> Message {
        let fields = each(&it["field"], |it| self.field(it));
        let mut oneofs =
            each(&it["oneof_decl"], |it| (text(&it["name"]), self.options(it, "OneofOptions")));
        // The compiler appends a oneof for each optional field of proto3.
        oneofs
            .truncate(fields.iter().filter_map(|it| it.oneof).collect_tree::<BTreeSet<_>>().len());
        Message {
            name: text(&it["name"]),
            fields,
            oneofs,
            reserved: reserved(it, 1),
            ranges: each(&it["extension_range"], |it| {
                (vec![range(it, 1)], self.options(it, "ExtensionRangeOptions"))
            }),
            ..self.declarations(it, &it["nested_type"], "MessageOptions")
        }
    }

    fn field(&self, it: &Value) -> Field {
        let is_optional = it["proto3_optional"] == true;
        let oneof = it["oneof_index"].as_u64().filter(|_| !is_optional).map(|at| at as usize);
        let word = text(&it["type"]).replace("TYPE_", "").to_lowercase();
        let mut options = self.options(it, "FieldOptions");
        if let Some(default) = it["default_value"].as_str() {
            let value = match word.as_str() {
                "string" => Constant::Text(default.into()),
                "bytes" => Constant::Text(tokens::unescape(default)),
                _ => Constant::Word(default.to_owned()),
            };
            options.push(("default".to_owned(), value));
        }
        options.extend(
            it["json_name"]
                .as_str()
                .map(|name| ("json_name".to_owned(), Constant::Text(name.into()))),
        );
        let is_group = word == "group";
        let kind = it["type_name"].as_str().filter(|it| !it.is_empty()).unwrap_or(&word);
        Field {
            label: match it["label"].as_str() {
                Some("LABEL_REPEATED") => Label::Repeated,
                Some("LABEL_REQUIRED") => Label::Required,
                _ if is_optional || (self.is_proto2 && oneof.is_none()) => Label::Optional,
                _ => Label::None,
            },
            key: None,
            kind: kind.rsplit('.').next().filter(|_| is_group).unwrap_or(kind).to_owned(),
            name: text(&it["name"]),
            number: number(&it["number"]),
            options,
            oneof,
            is_group,
        }
    }

    fn enumeration(&self, it: &Value) -> Enum {
        Enum {
            name: text(&it["name"]),
            options: self.options(it, "EnumOptions"),
            values: each(&it["value"], |it| {
                (text(&it["name"]), number(&it["number"]), self.options(it, "EnumValueOptions"))
            }),
            reserved: reserved(it, 0),
        }
    }

    fn service(&self, it: &Value) -> Service {
        let method = |it: &Value| Method {
            name: text(&it["name"]),
            messages: [
                (it["client_streaming"] == true, text(&it["input_type"])),
                (it["server_streaming"] == true, text(&it["output_type"])),
            ],
            options: self.options(it, "MethodOptions"),
        };
        Service {
            name: text(&it["name"]),
            options: self.options(it, "ServiceOptions"),
            methods: each(&it["method"], method),
        }
    }
}

/// A range of a message ends one `beyond` its last number, that of an enum with it.
fn reserved(it: &Value, beyond: i32) -> Vec<Vec<Reserved>> {
    let ranges = each(&it["reserved_range"], |it| vec![range(it, beyond)]);
    [ranges, each(&it["reserved_name"], |it| vec![Reserved::Name(text(it))])].concat()
}

fn range(it: &Value, beyond: i32) -> Reserved {
    Reserved::Range(number(&it["start"]), number(&it["end"]).saturating_sub(beyond))
}

fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn each<T>(list: &Value, convert: impl FnMut(&Value) -> T) -> Vec<T> {
    elements(list).iter().map(convert).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn number(value: &Value) -> i32 {
    value.as_i64().unwrap_or(0) as i32
}
