//! Clients that do not know the context of a schema.

use kalda_registry::{AllRights, Certainty, Request};
use serde_json::{Value, json};

use crate::{Rig, avro};

fn certainty(rig: &Rig, target: &str) -> Certainty {
    let request = Request { method: "GET".into(), target: target.into(), body: String::new() };
    rig.registry.decide(&request, &AllRights, "cluster").certainty
}

fn fixed(size: i32) -> Value {
    json!({"schema": json!({"type": "fixed", "name": "Addr", "size": size}).to_string()})
}

#[test]
fn an_id_is_certain_only_in_the_context_that_the_request_names() {
    let mut rig = Rig::default();
    rig.register("a-value", avro("int"));
    for query in ["", "?subject=a-value", "?subject=:.:b-value"] {
        assert_eq!(certainty(&rig, &format!("/schemas/ids/1{query}")), Certainty::Exact, "{query}");
    }
    assert_eq!(certainty(&rig, "/schemas/ids/1?subject=b-value"), Certainty::Guess);
    rig.register(":.eu:b-value", avro("string"));
    assert_eq!(certainty(&rig, "/schemas/ids/1?subject=b-value"), Certainty::OtherContext);
    rig.send("PUT /config/c-value", json!({"alias": ":.eu:b-value"}));
    assert_eq!(rig.ask("GET /schemas/ids/1/schema?subject=c-value"), "string");
}

#[test]
fn a_subject_without_a_context_is_searched_in_all() {
    let mut rig = Rig::default();
    rig.register(":.eu:addr", fixed(1));
    assert_eq!(rig.ask("GET /subjects/addr/versions/1")["subject"], ":.eu:addr");
    assert_eq!(rig.ask("GET /subjects/addr/versions/latest/schema")["size"], 1);
    assert_eq!(rig.send("POST /subjects/addr", fixed(1))["subject"], ":.eu:addr");
    for line in [
        "GET /subjects/:.:addr/versions/1",
        "GET /contexts/.us/subjects/addr/versions/1",
        "GET /subjects/addr/versions",
        "DELETE /subjects/addr/versions/1",
    ] {
        assert_eq!(rig.ask(line)["error_code"], 40401, "{line}");
    }
}

#[test]
fn a_reference_shows_its_context_if_its_name_alone_leads_to_another_schema() {
    let mut rig = Rig::default();
    let order = |subject| json!({"schema": r#"["null","Addr"]"#, "references": [{"name": "Addr", "subject": subject, "version": 1}]});
    rig.register(":.eu:addr", fixed(1));
    rig.register(":.eu:orders-value", order("addr"));
    let shown = |rig: &mut Rig, query: &str| {
        rig.ask(&format!("GET /schemas/ids/2?subject=orders-value{query}"))["references"][0]["subject"].take()
    };
    assert_eq!(shown(&mut rig, ""), "addr");
    assert_eq!(shown(&mut rig, "&referenceFormat=qualified"), ":.eu:addr");
    rig.register("addr", fixed(2));
    assert_eq!(shown(&mut rig, ""), ":.eu:addr");
    assert_eq!(rig.register(":.eu:orders-value", order(":.eu:addr"))["version"], 1);
}

#[test]
fn a_removed_id_does_not_get_the_schema_of_the_default_context() {
    let mut rig = Rig::default();
    rig.register("a-value", avro("int"));
    rig.register(":.eu:b-value", avro("string"));
    rig.ask("DELETE /subjects/:.eu:b-value");
    rig.ask("DELETE /subjects/:.eu:b-value?permanent=true");
    assert_eq!(rig.ask("GET /schemas/ids/1?subject=b-value")["error_code"], 40403);
    assert_eq!(rig.ask("GET /schemas/ids/1/schema?subject=c-value"), "int");
}
