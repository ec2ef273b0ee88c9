//! Compares with Karapace. `conformance/clients/python/registry_record.py` has recorded its responses, and
//! `topic.tsv` is its `_schemas` after them. `differences.txt` has what Kalda responds instead, and why.

use std::collections::BTreeMap;

use kalda_registry::{AllRights, Record};
use serde_json::{Value, json};

use crate::Rig;

/// The request, its body, the status and the response.
fn recording() -> impl Iterator<Item = (String, Value, u16, Value)> {
    include_str!("karapace/responses.jsonl").lines().map(|line| serde_json::from_str(line).unwrap())
}

/// Confluent 8 has more attributes, and Karapace sorts those of a schema. Messages are for people.
fn covers(ours: &Value, theirs: &Value) -> bool {
    let parse = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    match (ours, theirs) {
        (Value::Object(_), Value::Object(all)) => {
            all.iter().all(|(name, value)| match name.as_str() {
                "message" | "messages" => true,
                "error_code" if value == 409 => ours[name] == 40901,
                _ => covers(&ours[name], value),
            })
        }
        (Value::Array(ours), Value::Array(all)) => {
            ours.len() == all.len() && ours.iter().zip(all).all(|(a, b)| covers(a, b))
        }
        (Value::String(ours), Value::String(text)) => parse(ours) == parse(text),
        _ => ours == theirs,
    }
}

#[test]
fn responses_are_those_of_karapace() {
    let lines = include_str!("karapace/differences.txt").lines().filter(|it| !it.starts_with('#'));
    let differences: BTreeMap<_, _> = lines.filter_map(|it| it.split_once(" => ")).collect();
    let (mut rig, mut wrong) = (Rig::default(), Vec::new());
    for (number, (line, body, status, response)) in (1..).zip(recording()) {
        let (ours, theirs) =
            (json!(rig.call_as(&AllRights, &line, &body)), json!([status, response]));
        let is_right = match differences.get(format!("{number} {line}").as_str()) {
            Some(expected) => {
                covers(&ours, &serde_json::from_str(expected).unwrap()) && !covers(&ours, &theirs)
            }
            None => covers(&ours, &theirs),
        };
        if !is_right {
            wrong.push(format!("{number} {line} => {ours}\n  Karapace: {theirs}\n  body: {body}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(
        rig.compacted().ask("GET /schemas?deleted=true"),
        rig.ask("GET /schemas?deleted=true")
    );
}

#[test]
fn clients_keep_their_ids_on_the_topic_of_karapace() {
    let mut rig = Rig::default();
    for (key, value) in
        include_str!("karapace/topic.tsv").lines().map(|it| it.split_once('\t').unwrap())
    {
        rig.replay(Record { key: key.into(), value: (value != "NULL").then(|| value.into()) });
    }
    let (before, mut count) = (rig.log.len(), 0);
    for (line, body, status, response) in recording() {
        if line.starts_with("POST /subjects/")
            && line.ends_with("/versions")
            && !line.contains("gone")
            && status == 200
        {
            assert_eq!(rig.send(&line, body)["id"], response["id"], "{line}");
            count += 1;
        }
    }
    assert!(count > 100 && rig.log.len() == before, "{count} requests");
}
