//! Requests to a schema registry, and foreign records in its topic: one on each line.

#![no_main]

use kalda_registry::{AllRights, Record, Registry, Request};

libfuzzer_sys::fuzz_target!(|input: &str| {
    let mut registry = Registry::default();
    for line in input.lines() {
        let mut words = line.splitn(3, ' ').map(str::to_owned);
        let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let foreign = Record { key: target.clone(), value: Some(body.clone()) };
        foreign.decode(0).into_iter().for_each(|update| registry.replay(update));
        for record in registry.decide(&Request { method, target, body }, &AllRights, "").records {
            registry.replay(record.decode(0).expect("a registry reads what it writes"));
        }
    }
});
