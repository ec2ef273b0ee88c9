//! Writes a state as a cluster file. Equal states give equal files. Pure.

use std::collections::{BTreeMap, BTreeSet};

use kalda_security::PatternKind;
use serde_json::{Map, Value, json};

use super::read::starred;
use super::state::{DEFAULT, PARTITIONS, REPLICAS, Rule, Settings, State, Subject};
use crate::words::operation;

pub(super) fn document(state: &State, ignored: &BTreeSet<String>) -> Value {
    let mut file = json!({});
    if !ignored.is_empty() {
        file["ignore-topics"] = json!(ignored);
    }
    let (mut quotas, mut variables) = (Vec::new(), BTreeSet::new());
    let mut rules: BTreeMap<&Rule, Vec<String>> = BTreeMap::new();
    for (subject, settings) in state {
        let section = subject.section();
        match subject {
            Subject::Broker(name) | Subject::Group(name) | Subject::ClientMetrics(name) => {
                file[section][name] = values(settings).into();
            }
            Subject::TopicRule(prefix) => {
                file[section][if prefix.is_empty() { DEFAULT } else { prefix }] =
                    values(settings).into();
            }
            Subject::Topic(name) => file[section][name] = topic(settings),
            Subject::User(name) => {
                let variable = variable(name, &mut variables);
                file[section][name] =
                    json!({ "password-env": variable, "mechanisms": values(settings) });
            }
            Subject::Quota(entity) => {
                let parts = entity.iter().map(|(part, name)| {
                    (part.name().to_owned(), json!(name.as_deref().unwrap_or(DEFAULT)))
                });
                quotas.push(Value::Object(parts.chain(values(settings)).collect()));
            }
            Subject::Acl(rule, what) => rules.entry(rule).or_default().push(operation(*what)),
        }
    }
    let acls: Vec<Value> = rules.into_iter().map(|(rule, all)| acl(rule, &all)).collect();
    for (section, items) in [("quotas", quotas), ("acls", acls)] {
        if !items.is_empty() {
            file[section] = items.into();
        }
    }
    file
}

/// Whole numbers and booleans need no quotes.
fn values(settings: &Settings) -> Map<String, Value> {
    let value = |text: &String| match (text.parse::<i64>(), text.parse::<bool>()) {
        (Ok(number), _) if format!("{number}") == *text => json!(number),
        (_, Ok(flag)) => json!(flag),
        _ => json!(text),
    };
    settings.iter().map(|(key, text)| (key.clone(), value(text))).collect()
}

fn topic(settings: &Settings) -> Value {
    let (mut topic, configs): (Map<_, _>, Map<_, _>) =
        values(settings).into_iter().partition(|(key, _)| key == PARTITIONS || key == REPLICAS);
    if !configs.is_empty() {
        topic.insert("configs".to_owned(), configs.into());
    }
    topic.into()
}

/// The variable for a password. `a.b` and `a-b` must not share one.
pub(super) fn variable(user: &str, taken: &mut BTreeSet<String>) -> String {
    let name = user.to_ascii_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    let mut variable = format!("PASSWORD_{name}");
    while !taken.insert(variable.clone()) {
        variable.push('_');
    }
    variable
}

fn acl(rule: &Rule, operations: &[String]) -> Value {
    let mut acl = json!({ "principal": rule.principal.to_string() });
    acl[rule.resource_key()] = match rule.pattern {
        PatternKind::Literal => json!(rule.name),
        PatternKind::Prefixed => json!(format!("{}*", rule.name)),
    };
    if rule.pattern == PatternKind::Literal && starred(&rule.name).0 != rule.pattern {
        acl["pattern"] = json!("literal");
    }
    if rule.host != "*" {
        acl["host"] = json!(rule.host);
    }
    acl[rule.permission_key()] = match operations {
        [one] => json!(one),
        all => json!(all),
    };
    acl
}
