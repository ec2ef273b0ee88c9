//! Reads a `.proto` file: proto2, proto3 and editions.

use super::syntax::{
    Constant, Enum, Field, File, Label, Message, Method, NUMBER_MAX, Options, Reserved, Service,
};
use super::tokens::Tokens;
use crate::limits;

/// The maximum nesting of messages and of the values of options, as in `protoc`.
const NESTING_MAX: usize = 32;

pub(super) fn file(text: &str) -> Result<File, String> {
    let (mut tokens, mut file) = (Tokens::new(text), File::default());
    while !tokens.next.is_empty() {
        if tokens.skip("syntax") || tokens.skip("edition") {
            tokens.expect("=")?;
            if !matches!(
                tokens.next.trim_matches(['"', '\'']),
                "proto2" | "proto3" | "2023" | "2024"
            ) {
                return Err(tokens.expected("proto2, proto3, 2023 or 2024"));
            }
            file.syntax = tokens.take().trim_matches(['"', '\'']).to_owned();
        } else if tokens.skip("package") {
            file.package = tokens.path()?;
        } else if tokens.skip("import") {
            let kind = ["public", "weak"].into_iter().find(|it| tokens.skip(it));
            file.imports.push((kind.unwrap_or_default(), tokens.text()?));
        } else if tokens.skip("service") {
            file.services.push(tokens.service()?);
            continue;
        } else if tokens.declaration(&mut file.body, 0)? {
            continue;
        } else {
            return Err(tokens.expected("a declaration"));
        }
        tokens.expect(";")?;
    }
    Ok(file)
}

pub(super) fn check_nesting(depth: usize) -> Result<(), String> {
    limits::within(depth, NESTING_MAX, "levels of nesting")
}

impl Tokens<'_> {
    /// Reads what both a file and a message can contain. Returns whether there was such a thing.
    fn declaration(&mut self, parent: &mut Message, depth: usize) -> Result<bool, String> {
        if self.keyword("message") {
            let name = self.name()?;
            parent.messages.push(self.message(name, depth + 1)?);
        } else if self.keyword("enum") {
            parent.enums.push(self.enumeration()?);
        } else if self.skip("extend") {
            let (name, mut fields) = (self.path()?, Vec::new());
            self.block(&mut |tokens| {
                fields.push(tokens.field(&mut parent.messages, depth)?);
                Ok(())
            })?;
            parent.extends.push((name, fields));
        } else {
            return Ok(self.skip(";") || self.option_statement(&mut parent.options)?);
        }
        Ok(true)
    }

    /// Takes a keyword, unless it is the package of a type, as in `message.Header header = 1;`.
    fn keyword(&mut self, word: &str) -> bool {
        self.next == word && self.second() != "." && self.skip(word)
    }

    fn block(
        &mut self,
        statement: &mut dyn FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.expect("{")?;
        while !self.skip("}") {
            if !self.skip(";") {
                statement(self)?;
            }
        }
        Ok(())
    }

    fn message(&mut self, name: String, depth: usize) -> Result<Message, String> {
        check_nesting(depth)?;
        let mut message = Message { name, ..Message::default() };
        self.block(&mut |tokens| {
            if tokens.keyword("oneof") {
                tokens.oneof(&mut message, depth)?;
            } else if tokens.keyword("reserved") {
                message.reserved.push(tokens.ranges(NUMBER_MAX)?);
                tokens.expect(";")?;
            } else if tokens.keyword("extensions") {
                message.ranges.push((tokens.ranges(NUMBER_MAX)?, tokens.option_list()?));
                tokens.expect(";")?;
            } else if !tokens.declaration(&mut message, depth)? {
                message.fields.push(tokens.field(&mut message.messages, depth)?);
            }
            Ok(())
        })?;
        Ok(message)
    }

    fn oneof(&mut self, message: &mut Message, depth: usize) -> Result<(), String> {
        let (name, mut options) = (self.name()?, Options::new());
        let oneof = Some(message.oneofs.len());
        self.block(&mut |tokens| {
            if !tokens.option_statement(&mut options)? {
                message.fields.push(Field { oneof, ..tokens.field(&mut message.messages, depth)? });
            }
            Ok(())
        })?;
        message.oneofs.push((name, options));
        Ok(())
    }

    /// The message of a group is added to `messages`.
    fn field(&mut self, messages: &mut Vec<Message>, depth: usize) -> Result<Field, String> {
        let label = [Label::Optional, Label::Required, Label::Repeated]
            .into_iter()
            .find(|it| self.skip(it.word()));
        let mut field =
            Field { label: label.unwrap_or_default(), kind: self.path()?, ..Field::default() };
        if field.kind == "map" && self.skip("<") {
            field.key = Some(self.name()?);
            self.expect(",")?;
            field.kind = self.path()?;
            self.expect(">")?;
        }
        field.name = self.name()?;
        self.expect("=")?;
        (field.number, field.options) = (self.number()?, self.option_list()?);
        field.is_group = field.kind == "group" && field.key.is_none();
        if field.is_group {
            (field.kind, field.name) = (field.name.clone(), field.name.to_lowercase());
            messages.push(self.message(field.kind.clone(), depth + 1)?);
        } else {
            self.expect(";")?;
        }
        Ok(field)
    }

    fn ranges(&mut self, max: i32) -> Result<Vec<Reserved>, String> {
        let mut all = Vec::new();
        while all.is_empty() || self.skip(",") {
            self.count()?;
            all.push(if self.is_text() {
                Reserved::Name(self.text()?)
            } else if self.next.starts_with(char::is_alphabetic) {
                Reserved::Name(self.name()?)
            } else {
                let first = self.number()?;
                match self.skip("to") {
                    true if self.skip("max") => Reserved::Range(first, max),
                    true => Reserved::Range(first, self.number()?),
                    false => Reserved::Range(first, first),
                }
            });
        }
        Ok(all)
    }

    fn enumeration(&mut self) -> Result<Enum, String> {
        let mut it = Enum { name: self.name()?, ..Enum::default() };
        self.block(&mut |tokens| {
            if tokens.second() == "=" {
                let name = tokens.name()?;
                tokens.take();
                it.values.push((name, tokens.number()?, tokens.option_list()?));
            } else if tokens.skip("reserved") {
                it.reserved.push(tokens.ranges(i32::MAX)?);
            } else if tokens.skip("option") {
                it.options.push(tokens.option()?);
            } else {
                return Err(tokens.expected("a name with a number"));
            }
            tokens.expect(";")
        })?;
        Ok(it)
    }

    fn service(&mut self) -> Result<Service, String> {
        let mut service = Service { name: self.name()?, ..Service::default() };
        self.block(&mut |tokens| {
            if !tokens.option_statement(&mut service.options)? {
                service.methods.push(tokens.method()?);
            }
            Ok(())
        })?;
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, String> {
        let message = |tokens: &mut Self| {
            tokens.expect("(")?;
            let message = (tokens.skip("stream"), tokens.path()?);
            tokens.expect(")").map(|()| message)
        };
        self.expect("rpc")?;
        let (name, request) = (self.name()?, message(self)?);
        self.expect("returns")?;
        let mut method =
            Method { name, messages: [request, message(self)?], options: Options::new() };
        if !self.skip(";") {
            self.block(&mut |tokens| match tokens.option_statement(&mut method.options)? {
                true => Ok(()),
                false => Err(tokens.expected("an option")),
            })?;
        }
        Ok(method)
    }

    fn option_statement(&mut self, options: &mut Options) -> Result<bool, String> {
        if !self.keyword("option") {
            return Ok(false);
        }
        options.push(self.option()?);
        self.expect(";").map(|()| true)
    }

    fn option_list(&mut self) -> Result<Options, String> {
        let mut options = Options::new();
        if self.skip("[") {
            while !self.skip("]") {
                options.push(self.option()?);
                self.skip(",");
            }
        }
        Ok(options)
    }

    fn option(&mut self) -> Result<(String, Constant), String> {
        let mut parts = Vec::new();
        while parts.is_empty() || self.skip(".") {
            if self.skip("(") {
                parts.push(format!("({})", self.path()?));
                self.expect(")")?;
            } else {
                parts.push(self.name()?);
            }
        }
        self.expect("=")?;
        Ok((parts.join("."), self.constant(parts.len())?))
    }

    /// A value in the [text format](https://protobuf.dev/reference/protobuf/textformat-spec/).
    fn constant(&mut self, depth: usize) -> Result<Constant, String> {
        check_nesting(depth)?;
        self.count()?;
        if self.is_text() {
            return self.bytes().map(Constant::Text);
        }
        if self.skip("[") {
            let mut all = Vec::new();
            while !self.skip("]") {
                all.push(self.constant(depth + 1)?);
                self.skip(",");
            }
            return Ok(Constant::List(all));
        }
        if let Some((_, close)) = [("{", "}"), ("<", ">")].into_iter().find(|it| self.skip(it.0)) {
            let mut fields = Options::new();
            while !self.skip(close) {
                let name = if self.skip("[") { self.extension_name()? } else { self.name()? };
                self.skip(":");
                fields.push((name, self.constant(depth + 1)?));
                let _optional = self.skip(",") || self.skip(";");
            }
            return Ok(Constant::Message(fields));
        }
        let sign = if !self.skip("+") && self.skip("-") { "-" } else { "" };
        let is_number =
            self.next.trim_start_matches('.').starts_with(|it: char| it.is_ascii_digit());
        let word = if is_number { self.take().to_owned() } else { self.path()? };
        Ok(Constant::Word(format!("{sign}{word}")))
    }

    /// The rest of `[shop.extension]` or `[type.googleapis.com/shop.Order]`.
    fn extension_name(&mut self) -> Result<String, String> {
        let mut name = self.path()?;
        if self.skip("/") {
            name = name + "/" + &self.path()?;
        }
        self.expect("]").map(|()| format!("[{name}]"))
    }
}
