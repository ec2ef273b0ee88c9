//! Prints a `.proto` file in the layout in which Confluent's registry stores it. Registries compare
//! this text, so another layout would give a known schema a new id.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;

use super::syntax::{
    Constant, Enum, Field, File, Message, Method, NUMBER_MAX, Options, PSEUDO_OPTIONS, Reserved,
    Service,
};
use super::tokens::escape;

pub(super) fn file(file: &File) -> String {
    let mut out = String::new();
    if !file.syntax.is_empty() {
        out += &format!(
            "{} = \"{}\";\n",
            if file.is_edition() { "edition" } else { "syntax" },
            file.syntax
        );
    }
    if !file.package.is_empty() {
        out += &format!("package {};\n", file.package);
    }
    let mut imports = String::new();
    for kind in ["", "public", "weak"] {
        for (_, path) in file.imports.iter().filter(|it| it.0 == kind) {
            imports += &format!("import {}\"{}\";\n", spaced(kind), escape(path.as_bytes()));
        }
    }
    let mut scope = Scope::of(&file.body);
    let services = file.services.iter().map(service).collect();
    out + &sections(&[
        imports,
        statements(&file.body.options),
        scope.types(),
        scope.extends(),
        services,
    ])
}

/// The contents of a message or a file.
struct Scope<'a> {
    parent: &'a Message,
    /// The messages that are printed with their fields, until they are.
    groups: BTreeMap<&'a str, &'a Message>,
}

impl<'a> Scope<'a> {
    fn of(parent: &'a Message) -> Self {
        let fields = parent.fields.iter().chain(parent.extends.iter().flat_map(|it| &it.1));
        let names: BTreeSet<_> =
            fields.filter(|it| it.is_group).map(|it| it.kind.as_str()).collect_tree();
        let mut groups = BTreeMap::new();
        groups.extend(
            parent
                .messages
                .iter()
                .map(|it| (it.name.as_str(), it))
                .filter(|it| names.contains(it.0)),
        );
        Self { parent, groups }
    }

    fn message(mut self, head: &str) -> String {
        let (it, types) = (self.parent, self.types());
        let (mut plain, mut groups) = (String::new(), String::new());
        let mut members = vec![String::new(); it.oneofs.len()];
        for field in &it.fields {
            let outside = if field.is_group { &mut groups } else { &mut plain };
            *field.oneof.and_then(|at| members.get_mut(at)).unwrap_or(outside) +=
                &self.field(field);
        }
        let oneofs = it.oneofs.iter().zip(members);
        let oneofs = oneofs.map(|((name, options), fields)| {
            block(&format!("oneof {name}"), &[statements(options), fields])
        });
        let open = it.ranges.iter().map(|(all, options)| {
            format!("extensions {}{};\n", ranges(all, NUMBER_MAX), list(options))
        });
        block(
            head,
            &[
                reserved(&it.reserved, NUMBER_MAX),
                statements(&it.options),
                plain,
                oneofs.collect(),
                groups,
                open.collect(),
                self.extends(),
                types,
            ],
        )
    }

    fn types(&self) -> String {
        let messages =
            self.parent.messages.iter().filter(|it| !self.groups.contains_key(it.name.as_str()));
        let messages = messages.map(|it| Self::of(it).message(&format!("message {}", it.name)));
        messages.chain(self.parent.enums.iter().map(enumeration)).collect()
    }

    fn extends(&mut self) -> String {
        let all = self.parent.extends.iter();
        all.map(|(name, fields)| {
            block(&format!("extend {name}"), &[fields.iter().map(|it| self.field(it)).collect()])
        })
        .collect()
    }

    fn field(&mut self, field: &Field) -> String {
        let Field { kind, name, number, .. } = field;
        let (label, options) = (spaced(field.label.word()), list(&field.options));
        match (&field.key, field.is_group.then(|| self.groups.remove(kind.as_str())).flatten()) {
            (Some(key), _) => format!("map<{key}, {kind}> {name} = {number}{options};\n"),
            (_, Some(group)) => {
                Self::of(group).message(&format!("{label}group {kind} = {number}{options}"))
            }
            (None, None) => format!("{label}{kind} {name} = {number}{options};\n"),
        }
    }
}

fn enumeration(it: &Enum) -> String {
    let mut body = reserved(&it.reserved, i32::MAX) + &statements(&it.options);
    body.extend(
        it.values
            .iter()
            .map(|(name, number, options)| format!("{name} = {number}{};\n", list(options))),
    );
    block(&format!("enum {}", it.name), &[body])
}

fn service(it: &Service) -> String {
    let method = |Method { name, messages, options }: &Method| {
        let [request, response] = messages.each_ref().map(|(is_stream, kind)| {
            format!("({}{kind})", if *is_stream { "stream " } else { "" })
        });
        let head = format!("rpc {name} {request} returns {response}");
        let text = if options.is_empty() { head } else { block(&head, &[statements(options)]) };
        format!("{};\n", text.trim_end())
    };
    block(
        &format!("service {}", it.name),
        &[statements(&it.options), it.methods.iter().map(method).collect()],
    )
}

fn reserved(statements: &[Vec<Reserved>], max: i32) -> String {
    statements.iter().map(|all| format!("reserved {};\n", ranges(all, max))).collect()
}

fn ranges(all: &[Reserved], max: i32) -> String {
    let one = |it: &Reserved| match it {
        Reserved::Name(name) => format!("\"{}\"", escape(name.as_bytes())),
        Reserved::Range(first, last) if first == last => first.to_string(),
        Reserved::Range(first, last) if *last == max => format!("{first} to max"),
        Reserved::Range(first, last) => format!("{first} to {last}"),
    };
    all.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn statements(options: &Options) -> String {
    options.iter().map(|(name, value)| format!("option {name} = {};\n", constant(value))).collect()
}

/// The options behind a field.
fn list(options: &Options) -> String {
    let rank = |name: &str| PSEUDO_OPTIONS.iter().position(|it| *it == name);
    let ordered = [None, Some(0), Some(1)]
        .into_iter()
        .flat_map(|at| options.iter().filter(move |it| rank(&it.0) == at));
    let all: Vec<_> =
        ordered.map(|(name, value)| format!("{name} = {}", constant(value))).collect();
    match &all[..] {
        [] => String::new(),
        [only] => format!(" [{only}]"),
        _ => format!(" [\n{}]", lines(all)),
    }
}

fn constant(value: &Constant) -> String {
    match value {
        Constant::Text(bytes) => format!("\"{}\"", escape(bytes)),
        Constant::Word(word) => word.clone(),
        Constant::List(all) => format!("[\n{}]", lines(all.iter().map(constant).collect())),
        Constant::Message(all) => {
            let fields = all.iter().map(|(name, value)| format!("{name}: {}", constant(value)));
            format!("{{\n{}}}", lines(fields.collect()))
        }
    }
}

fn lines(all: Vec<String>) -> String {
    indented(&all.join(",\n"))
}

fn block(head: &str, parts: &[String]) -> String {
    format!("{head} {{{}}}\n", sections(&parts.iter().map(|it| indented(it)).collect::<Vec<_>>()))
}

fn sections(parts: &[String]) -> String {
    parts.iter().filter(|it| !it.is_empty()).flat_map(|it| ["\n", it]).collect()
}

/// Empty lines get spaces too.
fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn spaced(word: &str) -> String {
    if word.is_empty() { String::new() } else { format!("{word} ") }
}
