//! What Confluent's registry 8 has and Karapace lacks.

use kalda_registry::{Record, Strategy};
use kalda_schemas::{SchemaId, Side};
use serde_json::json;

use crate::{Rig, avro, with};

#[test]
fn records_have_the_bytes_of_confluent() {
    let mut rig = Rig::default();
    rig.register(":.eu:s", avro("string"));
    rig.send("PUT /config/:.eu:s", json!({"compatibility": "full"}));
    rig.ask("DELETE /subjects/:.eu:s");
    rig.send("PUT /mode", json!({"mode": "READONLY"}));
    rig.ask("DELETE /mode");
    let log: Vec<_> = rig
        .log
        .iter()
        .map(|it| format!("{} {}", it.key, it.value.as_deref().unwrap_or("-")))
        .collect();
    assert_eq!(
        log,
        [
            r#"{"keytype":"CONTEXT","tenant":"default","context":".eu","magic":0} {"tenant":"default","context":".eu"}"#,
            r#"{"keytype":"SCHEMA","subject":":.eu:s","version":1,"magic":1} {"subject":":.eu:s","version":1,"id":1,"md5":"CV1xzxJVa51eMwrVdbPfXQ==","schema":"\"string\"","deleted":false}"#,
            r#"{"keytype":"CONFIG","subject":":.eu:s","magic":0} {"subject":":.eu:s","compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":":.eu:s","magic":0} {"subject":":.eu:s","version":1}"#,
            r#"{"keytype":"MODE","magic":0} {"mode":"READONLY"}"#,
            r#"{"keytype":"MODE","magic":0} -"#,
            r#"{"keytype":"MODE","subject":null,"magic":0} -"#,
        ]
    );
}

#[test]
fn both_spellings_of_the_global_key_count_and_unknown_keys_do_not() {
    let mut rig = Rig::default();
    rig.send("PUT /config", json!({"compatibility": "FULL"}));
    for key in [r#"{"keytype":"CONFIG","magic":0}"#, r#"{"keytype":"ASSOC","magic":0}"#] {
        rig.replay(Record {
            key: key.into(),
            value: Some(r#"{"compatibilityLevel":"NONE"}"#.into()),
        });
    }
    assert_eq!(rig.ask("DELETE /config"), json!({"compatibilityLevel": "NONE"}));
    assert_eq!(rig.compacted().ask("GET /config"), json!({"compatibilityLevel": "BACKWARD"}));
}

#[test]
fn the_id_of_a_removed_schema_is_not_used_again() {
    let mut rig = Rig::default();
    rig.register("s", avro("int"));
    rig.ask("DELETE /subjects/s");
    assert_eq!(rig.ask("DELETE /subjects/s?permanent=true"), json!([1]));
    let new = rig.compacted().register("s", avro("string"));
    assert_eq!([&new["id"], &new["version"]], [2, 1]);
}

#[test]
fn the_requests_of_java_serializers_succeed() {
    let mut rig = Rig::default();
    assert_eq!(
        rig.ask("GET /associations/resources/-/t?resourceType=topic&associationType=value")["error_code"],
        404
    );
    let money = r#"{"type":"fixed","name":"Money","size":8}"#;
    rig.send(
        "POST /subjects/a%2Fb/versions?normalize=false",
        json!({"schema": money, "schemaTagsToAdd": [], "new": 1}),
    );
    let references = json!([{"name": "Money", "subject": "a/b", "version": -1}]);
    let stored =
        rig.register("t-value", json!({"schema": r#"["null","Money"]"#, "references": references}));
    assert_eq!(stored["references"][0]["version"], 1);
    let resolved = format!(r#"["null",{money}]"#);
    assert_eq!(
        rig.send(
            "POST /subjects/t-value?normalize=false&deleted=false",
            json!({"schema": resolved})
        )["id"],
        2
    );
    assert_eq!(rig.ask("GET /schemas/ids/2?fetchMaxId=true&subject=other-value")["maxId"], 2);
    let guid = stored["guid"].as_str().unwrap();
    assert_eq!(rig.ask(&format!("GET /schemas/guids/{guid}?format=resolved"))["schema"], resolved);
    assert_eq!(
        rig.ask(&format!("GET /schemas/guids/{guid}/ids")),
        json!([{"context": ".", "id": 2}])
    );
}

#[test]
fn each_context_has_its_own_ids() {
    let mut rig = Rig::default();
    rig.register("a", avro("int"));
    assert_eq!(rig.send("POST /contexts/.eu/subjects/b/versions", avro("long"))["id"], 1);
    for (subject, schema) in [("", "int"), (":.eu:", "long"), ("b", "long"), ("c", "int")] {
        assert_eq!(rig.ask(&format!("GET /schemas/ids/1/schema?subject={subject}")), schema);
    }
    assert_eq!(rig.ask("GET /subjects"), json!([":.eu:b", "a"]));
    assert_eq!(rig.ask("GET /contexts/eu/subjects"), json!([":.eu:b"]));
    assert_eq!(rig.ask("GET /contexts"), json!([".", ".eu"]));
    assert_eq!(rig.ask("DELETE /contexts/.eu")["error_code"], 42211);
    rig.send("PUT /config/:.eu:", json!({"compatibility": "NONE"}));
    assert_eq!(rig.register(":.eu:b", avro("string"))["id"], 2);
    assert_eq!(rig.register("a", avro("string"))["error_code"], 40901);
}

#[test]
fn modes_decide_who_chooses_ids() {
    let mut rig = Rig::default();
    let imported = |kind| with(kind, json!({"id": 70, "version": 5}));
    assert_eq!(rig.register("s", imported("int"))["error_code"], 42205);
    rig.send("PUT /mode", json!({"mode": "IMPORT"}));
    assert_eq!(rig.register("s", imported("int"))["id"], 70);
    assert_eq!(rig.register("t", imported("long"))["error_code"], 42205);
    assert_eq!(rig.register("t", avro("long"))["error_code"], 42205);
    rig.send("PUT /mode/s", json!({"mode": "READWRITE"}));
    rig.send("PUT /mode", json!({"mode": "READONLY_OVERRIDE"}));
    assert_eq!(rig.register("s", avro("int"))["id"], 70, "producers go on");
    assert_eq!(rig.register("s", avro("long"))["error_code"], 42205);
    assert_eq!(rig.ask("DELETE /subjects/s")["error_code"], 42205);
    assert_eq!(rig.send("PUT /mode", json!({"mode": "IMPORT"}))["error_code"], 42205);
    rig.send("PUT /mode", json!({"mode": "READONLY"}));
    let new = rig.register("s", avro("long"));
    assert_eq!([&new["id"], &new["version"]], [71, 6]);
}

#[test]
fn versions_inherit_metadata_and_rules() {
    let mut rig = Rig::default();
    let major = |number: &str| json!({"properties": {"major": number}});
    let rules = json!({"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]});
    rig.send(
        "PUT /config/s",
        json!({"compatibilityGroup": "major", "overrideMetadata": {"properties": {"owner": "x"}}}),
    );
    rig.register("s", with("int", json!({"metadata": major("1"), "ruleSet": rules})));
    let second = rig.register("s", avro("long"));
    assert_eq!(second["metadata"], json!({"properties": {"major": "1", "owner": "x"}}));
    assert_eq!(second["ruleSet"]["domainRules"][0]["mode"], "WRITEREAD");
    assert_eq!(rig.register("s", avro("long"))["version"], 2);
    assert_eq!(rig.send("POST /subjects/s", avro("long"))["version"], 2);
    assert_eq!(rig.register("s", avro("string"))["error_code"], 40901);
    assert_eq!(rig.register("s", with("string", json!({"metadata": major("2")})))["version"], 3);
    assert_eq!(rig.ask("GET /subjects/s/metadata?key=major&value=1")["version"], 2);
    let nameless = json!({"ruleSet": {"domainRules": [{"type": "CEL"}]}});
    assert_eq!(rig.register("s", nameless)["error_code"], 42210);
}

#[test]
fn an_old_schema_can_become_the_latest_again() {
    let mut rig = Rig::default();
    rig.register("s", avro("string"));
    rig.register("s", avro("bytes"));
    for _ in 0..2 {
        assert_eq!(rig.register("s", with("string", json!({"version": -1})))["version"], 3);
    }
    assert_eq!(rig.register("s", with("bytes", json!({"version": 9})))["error_code"], 42201);
}

#[test]
fn a_strategy_admits_only_ids_of_its_subject() {
    let all = [
        ("t-value", Strategy::Topic),
        ("shop.Id", Strategy::Record),
        ("t-shop.Id", Strategy::TopicRecord),
    ];
    for subject in ["t-value", "shop.Id", "t-shop.Id", "t-key", "u-shop.Id"] {
        let mut rig = Rig::default();
        rig.register(subject, json!({"schema": r#"{"type":"fixed","name":"shop.Id","size":1}"#}));
        let admitted = |rig: &Rig| {
            all.map(|it| rig.registry.admits(SchemaId::Number(1), "t", Side::Value, it.1))
        };
        assert_eq!(admitted(&rig), all.map(|it| it.0 == subject), "{subject}");
        rig.ask(&format!("DELETE /subjects/{subject}"));
        assert_eq!(admitted(&rig), [false; 3]);
    }
}

#[test]
fn null_clears_a_setting_and_leaves_the_others() {
    let mut rig = Rig::default();
    let metadata = json!({"properties": {"a": "b"}});
    let all = json!({"compatibility": "FULL", "compatibilityGroup": "major", "alias": "t", "defaultMetadata": metadata});
    rig.send("PUT /config/s", all);
    rig.send("PUT /config/s", json!({"compatibilityGroup": null, "defaultMetadata": null}));
    assert_eq!(rig.ask("GET /config/s"), json!({"alias": "t", "compatibilityLevel": "FULL"}));
    rig.send("PUT /config/s", json!({"compatibility": null, "alias": null}));
    assert_eq!(rig.compacted().ask("GET /config/s"), json!({"compatibilityLevel": "BACKWARD"}));
}

#[test]
fn a_wrong_default_is_refused_unless_the_check_is_off() {
    let mut rig = Rig::default();
    let body = json!({"schema": r#"{"type":"record","name":"A","fields":[{"name":"b","type":"string","default":null}]}"#});
    assert_eq!(rig.register("s", body.clone())["error_code"], 42201);
    for validates in [false, true] {
        rig.send("PUT /config", json!({"validateNewSchemas": validates}));
        assert_eq!(rig.register("s", body.clone())["id"], 1);
    }
}

#[test]
fn a_verbose_test_reports_an_invalid_schema_as_incompatible() {
    let (mut rig, path) = (Rig::default(), "POST /compatibility/subjects/s/versions");
    assert_eq!(rig.send(path, avro("nothing"))["error_code"], 42201);
    let reason = "Invalid schema: the type nothing is unknown";
    assert_eq!(
        rig.send(&format!("{path}?verbose=true"), avro("nothing")),
        json!({"is_compatible": false, "messages": [reason]})
    );
}

#[test]
fn an_import_is_not_normalized() {
    let (mut rig, schema) = (Rig::default(), r#"{"type":"int","z":1,"a":2}"#);
    rig.send("PUT /mode", json!({"mode": "IMPORT"}));
    rig.send("POST /subjects/s/versions?normalize=true", json!({"id": 7, "schema": schema}));
    assert_eq!(rig.ask("GET /schemas/ids/7")["schema"], schema);
}

#[test]
fn an_error_names_the_missing_attribute() {
    for (body, attribute) in [
        (json!({"type": "int"}), "`schema`"),
        (json!({"schema": r#"{"type":"object"}"#}), "schemaType"),
    ] {
        assert!(Rig::default().register("s", body)["message"].to_string().contains(attribute));
    }
}
