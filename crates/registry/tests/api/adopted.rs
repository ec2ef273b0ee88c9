//! `PUT /subjects/S/versions/V`.

use serde_json::json;

use crate::{Rig, avro, with};

#[test]
fn a_version_of_another_registry_keeps_its_text_and_is_found() {
    let mut rig = Rig::default();
    // Karapace sorts attributes, and has no GUIDs.
    let sorted = r#"{"fields":[],"name":"R","type":"record"}"#;
    let usual = r#"{"type":"record","name":"R","fields":[]}"#;
    rig.send("PUT /subjects/s/versions/3", json!({"id": 9, "schema": sorted}));
    let mut rig = rig.compacted();
    assert_eq!(rig.ask("GET /schemas/ids/9")["schema"], sorted);
    assert_eq!(rig.register("s", json!({"schema": usual}))["id"], 9);
    assert_eq!(rig.send("PUT /subjects/s/versions/3", json!({"id": 9, "schema": usual}))["id"], 9);
    assert_eq!(rig.log.len(), 1);
    assert_eq!(rig.register("new", avro("int"))["id"], 10);

    let guid = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    rig.send("PUT /subjects/g/versions/1", with("long", json!({"id": 2, "guid": guid})));
    assert_eq!(rig.compacted().ask(&format!("GET /schemas/guids/{guid}"))["id"], 2);
}

#[test]
fn it_replaces_nothing() {
    let mut rig = Rig::default();
    rig.register("s", avro("int"));
    rig.send("PUT /mode/closed", json!({"mode": "READONLY"}));
    let (count, missing) = (rig.log.len(), json!([{"name": "n", "subject": "n", "version": 1}]));
    for (path, body, code) in [
        ("s/versions/1", with("long", json!({"id": 1})), 42205),
        ("s/versions/1", with("int", json!({"id": 2})), 42205),
        ("t/versions/1", with("long", json!({"id": 1})), 42205),
        ("closed/versions/1", with("long", json!({"id": 2})), 42205),
        ("t/versions/1", with("long", json!({"id": 2, "references": missing})), 42201),
        ("t/versions/latest", with("long", json!({"id": 2})), 42201),
        ("t/versions/1", avro("long"), 42201),
    ] {
        assert_eq!(rig.send(&format!("PUT /subjects/{path}"), body)["error_code"], code, "{path}");
    }
    assert_eq!(rig.log.len(), count);
}
