//! Calls, results and settings with a wrong number or a missing character.

use std::fmt::{Debug, Display};

use crate::calls::{self, Call, node};
use crate::state::erasure::Order;
use crate::state::life::Life;
use crate::state::shrink::{Lease, STAGING_PREFIX, Shrunk};
use crate::state::store::Recovery;

const ID: &str = "q8wclkUoSoqtpp350J5Wqg";

/// The text with each of its numbers replaced by each extreme one.
fn with_extremes(text: &str) -> impl Iterator<Item = String> {
    let is_digit = |it: char| it.is_ascii_digit();
    let starts =
        text.match_indices(is_digit).filter(move |(at, _)| !text[..*at].ends_with(is_digit));
    starts.flat_map(move |(at, _)| {
        let (before, after) = (&text[..at], text[at..].trim_start_matches(is_digit));
        let extremes =
            [0, -1, i32::MAX.into(), i64::MIN.into(), (i64::MAX - 1).into(), u64::MAX.into()];
        extremes.map(|number: i128| format!("{before}{number}{after}"))
    })
}

fn changed(text: &str) -> impl Iterator<Item = String> {
    with_extremes(text).chain((0..text.len()).map(|at| [&text[..at], &text[at + 1..]].concat()))
}

/// What the changed texts parse to. Each value is printed as a text that parses to it again.
fn reprinted<T: Display + Debug + PartialEq>(text: &str, parse: fn(&str) -> Option<T>) -> Vec<T> {
    let values = Vec::from_iter(changed(text).filter_map(|text| parse(&text)));
    assert!(!values.is_empty(), "{text}");
    values.iter().for_each(|value| assert_eq!(parse(&value.to_string()).as_ref(), Some(value)));
    values
}

#[test]
fn a_changed_call_is_unknown_or_printed_as_itself() {
    for text in [
        r#"backup {"Reserve":{"first":5,"count":1}}"#,
        "keys 7 topic",
        r#"erase ["t",{"Status":{"id":7,"are_backups_due":true}}]"#,
        r#"store {"Progress":{"id":1,"from":2}}"#,
        r#"{"group":["g",6]}"#,
    ] {
        let texts = Vec::from_iter(changed(text));
        let known = Vec::from_iter(texts.iter().filter_map(|text| Call::parse(text)));
        assert!(!known.is_empty(), "{text}");
        for call in known {
            let printed = match &call {
                Call::Backup(query) => query.text(),
                Call::Seek(group) => calls::questions::seek(group).text,
                Call::HiddenTopics(group) => calls::questions::hidden_topics(group).text,
                Call::Find(hash, topic) => calls::questions::without_key(*hash, topic).text,
                Call::Erase(topic, query) => query.text(topic),
                Call::Store(query) => query.text(),
                Call::Node(query) => query.to_string(),
                other => panic!("{text} has become {other:?}"),
            };
            assert_eq!(Call::parse(&printed), Some(call));
        }
    }
}

#[test]
fn a_changed_setting_is_refused_or_printed_as_itself() {
    reprinted(&format!("{ID};3;1000"), Lease::parse);
    reprinted(&format!("{ID}:3"), Recovery::parse);
    for order in reprinted("1:07:1000:YQ:await:offset:0/3/5;", Order::parse) {
        assert!(order.bounds.iter().all(|(index, it)| !order.covers(*index, it.end, None)));
    }
    let shrunk =
        reprinted(&format!("{ID};{STAGING_PREFIX}t-9;100;5,6,7;5,8;110,120"), Shrunk::parse);
    for (shrunk, index) in shrunk.iter().filter(|it| it.is_consistent()).zip((-1..4).cycle()) {
        assert!(shrunk.continuation(index, 5).is_none_or(|next| next > shrunk.first_offset));
    }
    reprinted(&format!("{ID};{STAGING_PREFIX}t-9;100;5,6,0;5,8;110,120;5,6,7"), Shrunk::parse);
    let life = r#"{"id":"a","is_inherited":false,"offset":30,"terms":[[10,1],[20,2]]}"#;
    for life in changed(life).filter_map(|text| Life::parse(&text)) {
        assert_eq!(Life::parse(&life.text()), Some(life));
    }
}

#[test]
fn any_time_in_the_history_of_a_node_can_be_joined() {
    let node = |clock| format!(r#"{{"clock":[[{clock},0]],"records":[[10000,1],[20000,2]]}}"#);
    let text = format!("[{},{}]", node(90_000), node(20_000));
    for nodes in with_extremes(&text).map(|text| serde_json::from_str(&text).unwrap_or_default()) {
        assert!(!node::join(nodes).contains_key(node::CLOCK));
    }
}
