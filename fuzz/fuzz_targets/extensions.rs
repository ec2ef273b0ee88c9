//! Kalda's own calls and their results, and the state that it keeps in settings. The first byte chooses among them.
//! Every text that can be parsed must be printable and then parse to the same value.
#![no_main]

mod mutation;

use std::fmt::{Debug, Display};

use kalda_extensions::calls::node::{self, NodeQuery, Series};
use kalda_extensions::calls::{self, Call, erase, store};
use kalda_extensions::jobs::{self, JobStatus};
use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order, SetAside};
use kalda_extensions::state::life::{Life, Relation};
use kalda_extensions::state::shrink::{self, Lease, Shrunk};
use kalda_extensions::state::store::Recovery;
use serde_json::json;

mutation::start_from!(samples);

fn samples() -> Vec<Vec<u8>> {
    let calls = [
        "registry client GET /subjects ",
        r#"backup {"Reserve":{"first":5,"count":1}}"#,
        "keys 7 topic",
        r#"erase ["t",{"Status":{"id":7,"are_backups_due":true}}]"#,
        r#"erase ["t",{"Place":"1:07"}]"#,
        r#"store {"Begin":{"Inspect":[{"name":"t","id":"i","partitions":2,"is_diskless":true}]}}"#,
        r#"store {"Progress":{"id":1,"from":2}}"#,
        r#"{"group":["g",6]}"#,
        "controllers",
    ];
    let results = [
        r#"[{"kind":"mirror","id":"","state":"failed","since_ms":5,"detail":"d"},{"kind":"mirror","id":"","state":"running","detail":""}]"#,
        r#"[{"clock":[[90000,0]],"records":[[10000,1],[20000,2]]},{"clock":[[20000,0]],"records":[[10000,1],[20000,2]]}]"#,
        r#"{"Places":[{"kind":"Tier","partition":1,"is_tiered":true,"is_earlier":false,"count":1,"offsets":[4],"waits_for":""}]}"#,
        r#"{"Progress":{"findings":[{"Objects":{"kind":"lost","count":1,"bytes":2,"examples":["k"]}}],"objects":3,"is_done":true}}"#,
    ];
    let order = |target| Order {
        id: 7,
        time_ms: 1000,
        by: "User:a".to_owned(),
        target,
        bounds: [(0, Bound { end: 3, epoch: 5 })].into(),
        set_aside: SetAside::Await,
    };
    let id = "q8wclkUoSoqtpp350J5Wqg";
    let states = [
        format!("{},{}", order(ErasureTarget::key(b"k", [1; 16])), order(ErasureTarget::Offset)),
        r#"{"id":"a","is_inherited":false,"offset":30,"terms":[[10,1],[20,2]]}"#.to_owned(),
        format!("{id};3;1000"),
        format!("{id};{}t-1000;100;5,6,7;5,8;110,120", shrink::STAGING_PREFIX),
        format!("{id}:3"),
    ];
    let calls = calls.iter().map(|text| mutation::join(0, &[text]));
    let results = results.iter().map(|text| mutation::join(1, &[text]));
    calls.chain(results).chain(states.iter().map(|text| mutation::join(2, &[text]))).collect()
}

fn call(text: &str) {
    let Some(call) = Call::parse(text) else { return };
    let _any = (call.name(), call.right());
    let printed = match &call {
        Call::Backup(query) => query.text(),
        Call::Find(hash, topic) => calls::find(*hash, topic),
        Call::Erase(topic, query) => query.text(topic),
        Call::Store(query) => query.text(),
        Call::Losses(query) => query.text(),
        Call::Node(query) => query.to_string(),
        Call::Copies(query) => query.text(),
        Call::Registry(_)
        | Call::Controllers
        | Call::Builds
        | Call::Table(_)
        | Call::Jobs
        | Call::Life => return,
    };
    // The printed text may be longer, and the length of a call is limited.
    assert!(printed.len() > 64 << 10 || Call::parse(&printed) == Some(call));
}

fn result(text: &str) {
    if let Ok(all) = serde_json::from_str::<Vec<JobStatus>>(text) {
        let merged = jobs::merge(all.clone());
        for job in &all {
            let is_same =
                |it: &&JobStatus| (&it.kind, &it.topic, &it.id) == (&job.kind, &job.topic, &job.id);
            let [kept] = Vec::from_iter(merged.iter().filter(is_same))[..] else {
                panic!("{merged:?}")
            };
            assert!(kept.state >= job.state, "a failure is hidden");
        }
    }
    if let Ok(nodes) = serde_json::from_str::<Vec<Series>>(text) {
        assert!(node::join(nodes).values().all(|points| points.is_sorted_by(|a, b| a.0 < b.0)));
    }
    let _any = NodeQuery::clock_ms(text);
    if let Ok(reply) = serde_json::from_str::<erase::Reply>(text) {
        assert_eq!(serde_json::from_value::<erase::Reply>(json!(reply)).unwrap(), reply);
    }
    if let Ok(reply) = serde_json::from_str::<store::Reply>(text) {
        assert_eq!(serde_json::from_value::<store::Reply>(json!(reply)).unwrap(), reply);
    }
}

fn reprinted<T: Display + Debug + PartialEq>(
    text: &str,
    parse: fn(&str) -> Option<T>,
) -> Option<T> {
    parse(text).inspect(|value| assert_eq!(parse(&value.to_string()).as_ref(), Some(value)))
}

fn state(text: &str) {
    for order in Order::list(text) {
        assert_eq!(Order::list(&order.to_string()), std::slice::from_ref(&order));
        for (partition, bound) in &order.bounds {
            assert_eq!(order.selection(*partition).unwrap().offsets().end.0, bound.end);
            assert!(!order.covers(*partition, bound.end, Some(b"k")), "a later record is erased");
        }
    }
    if let Some(life) = Life::parse(text) {
        assert_eq!(Life::parse(&life.text()).as_ref(), Some(&life));
        assert!(!matches!(life.relation_to(&life.stamp()), Relation::Foreign | Relation::Ahead));
    }
    let _any =
        (reprinted(text, Lease::parse), reprinted(text, Recovery::parse), shrink::began_ms(text));
    let Some(shrunk) = reprinted(text, Shrunk::parse).filter(Shrunk::is_consistent) else { return };
    for (index, offset) in (-1..4).flat_map(|index| [-1, 0, 5, 7, 100].map(|it| (index, it))) {
        let next = shrunk.continuation(index, offset);
        assert!(next.is_none_or(|next| next > shrunk.start_of(index) && next > offset));
        let verdicts =
            [next.is_some(), shrunk.is_unfinished(index, offset), shrunk.is_removed(index, offset)];
        assert!(verdicts.iter().filter(|holds| **holds).count() <= 1);
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    [call, result, state][usize::from(choice % 3)](&String::from_utf8_lossy(rest));
});
