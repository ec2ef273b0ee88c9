//! Writes a `FileDescriptorProto`, for clients that cannot parse a `.proto` file.

use serde_json::Value;

use super::syntax::{
    Constant, Enum, Field, File, Label, Message, Method, Options, Reserved, Service, option,
};
use super::types::{Kind, Types};
use super::{encode, link, options, tokens, within};

pub(super) fn file(file: &File, types: &Types) -> Result<Vec<u8>, String> {
    let scope = Scope { types, name: &file.package, is_proto3: file.syntax == "proto3" };
    // Clients replace the name with that of the reference.
    let mut out = scope.named("default", &file.body.options, "FileOptions");
    scope.declarations(&file.body, "message_type", &mut out);
    out["package"] = Some(scope.name).filter(|it| !it.is_empty()).into();
    for (at, (kind, path)) in file.imports.iter().enumerate() {
        push(&mut out["dependency"], path.as_str().into());
        if !kind.is_empty() {
            push(&mut out[format!("{kind}_dependency")], at.into());
        }
    }
    out["service"] = file.services.iter().map(|it| scope.service(it)).collect();
    if file.is_edition() {
        (out["syntax"], out["edition"]) =
            ("editions".into(), format!("EDITION_{}", file.syntax).into());
    } else if scope.is_proto3 {
        out["syntax"] = "proto3".into();
    }
    encode::plain(types, Types::descriptor("FileDescriptorProto"), &out)
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    types: &'a Types,
    name: &'a str,
    is_proto3: bool,
}

impl Scope<'_> {
    /// Options of missing imports have no numbers, and are left out.
    fn named(self, name: &str, options: &Options, kind: &str) -> Value {
        let (known, others) =
            options::to_json(self.types, self.name, Types::descriptor(kind), options);
        let mut out = Value::Null;
        out["name"] = name.into();
        if others.len() < options.len() {
            out["options"] = known;
        }
        out
    }

    fn declarations(self, parent: &Message, messages: &str, out: &mut Value) {
        for it in parent.messages.iter().chain(&link::entries(parent)) {
            push(
                &mut out[messages],
                Scope { name: &within(self.name, &it.name), ..self }.message(it),
            );
        }
        out["enum_type"] = parent.enums.iter().map(|it| self.enumeration(it)).collect();
        for (extended, fields) in &parent.extends {
            for mut field in fields.iter().map(|it| self.field(it)) {
                field["extendee"] = self.types.qualified(self.name, extended).into();
                push(&mut out["extension"], field);
            }
        }
    }

    fn message(self, it: &Message) -> Value {
        let mut out = self.named(&it.name, &it.options, "MessageOptions");
        let mut oneofs: Vec<_> =
            it.oneofs.iter().map(|it| self.named(&it.0, &it.1, "OneofOptions")).collect();
        for field in &it.fields {
            let mut described = self.field(field);
            if self.is_proto3 && field.label == Label::Optional {
                described["proto3_optional"] = true.into();
                described["oneof_index"] = oneofs.len().into();
                oneofs.push(self.named(
                    &format!("_{}", field.name),
                    &Options::new(),
                    "OneofOptions",
                ));
            }
            push(&mut out["field"], described);
        }
        out["oneof_decl"] = oneofs.into();
        it.reserved.iter().for_each(|all| ranges(all, "reserved_range", 1, &mut out));
        it.ranges.iter().for_each(|all| ranges(&all.0, "extension_range", 1, &mut out));
        self.declarations(it, "nested_type", &mut out);
        out
    }

    fn field(self, it: &Field) -> Value {
        let mut out = self.named(&it.name, &it.options, "FieldOptions");
        let (label, name) = it.expanded();
        let label = if label == Label::None { Label::Optional } else { label };
        let kind = self.types.resolve(self.name, &name);
        let word = match kind {
            Kind::Scalar(_) => &name,
            Kind::Enum(_) => "enum",
            _ if it.is_group => "group",
            _ => "message",
        };
        if !matches!(kind, Kind::Scalar(_)) {
            out["type_name"] = self.types.qualified(self.name, &name).into();
        }
        out["type"] = format!("type_{word}").to_uppercase().into();
        out["label"] = format!("label_{}", label.word()).to_uppercase().into();
        out["number"] = it.number.into();
        out["oneof_index"] = it.oneof.into();
        out["json_name"] = option(&it.options, "json_name").into();
        out["default_value"] = match it.options.iter().find(|it| it.0 == "default").map(|it| &it.1)
        {
            Some(Constant::Text(bytes)) if word == "bytes" => tokens::escape(bytes).into(),
            Some(Constant::Word(word)) => {
                tokens::integer(word).map_or_else(|| word.clone(), |it| it.to_string()).into()
            }
            _ => option(&it.options, "default").into(),
        };
        out
    }

    fn enumeration(self, it: &Enum) -> Value {
        let mut out = self.named(&it.name, &it.options, "EnumOptions");
        for (name, number, options) in &it.values {
            let mut value = self.named(name, options, "EnumValueOptions");
            value["number"] = (*number).into();
            push(&mut out["value"], value);
        }
        it.reserved.iter().for_each(|all| ranges(all, "reserved_range", 0, &mut out));
        out
    }

    fn service(self, it: &Service) -> Value {
        let mut out = self.named(&it.name, &it.options, "ServiceOptions");
        for Method { name, messages, options } in &it.methods {
            let mut method = self.named(name, options, "MethodOptions");
            let fields = [("client_streaming", "input_type"), ("server_streaming", "output_type")];
            for ((is_stream, name), (streaming, kind)) in messages.iter().zip(fields) {
                method[streaming] = is_stream.then_some(true).into();
                method[kind] = self.types.qualified(self.name, name).into();
            }
            push(&mut out["method"], method);
        }
        out
    }
}

/// A range of a message ends one `beyond` its last number, that of an enum with it.
fn ranges(all: &[Reserved], field: &str, beyond: i32, out: &mut Value) {
    for it in all {
        match it {
            Reserved::Name(name) => push(&mut out["reserved_name"], name.as_str().into()),
            Reserved::Range(first, last) => push(
                &mut out[field],
                Value::from_iter([("start", *first), ("end", last.saturating_add(beyond))]),
            ),
        }
    }
}

fn push(list: &mut Value, element: Value) {
    match list {
        Value::Array(all) => all.push(element),
        _ => *list = Value::Array(vec![element]),
    }
}
