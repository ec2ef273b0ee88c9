//! A client with all rights to one topic reaches nothing of another one.

use kalda_registry::{Action, Resource, Rights};
use serde_json::json;

use crate::{Rig, avro, with};

struct Owner;

impl Rights for Owner {
    fn allows(&self, _: Action, resource: Resource<'_>) -> bool {
        resource == Resource::Topic("own")
    }
}

#[test]
fn other_subjects_are_closed() {
    let mut rig = Rig::default();
    let guid = rig.register("secret-value", avro("int"))["guid"].take();
    rig.send("PUT /config/own-key", json!({"alias": "secret-value"}));
    assert_eq!(rig.call_as(&Owner, "POST /subjects/own-value/versions", &avro("long")).0, 200);
    let references = json!([{"name": "s", "subject": "secret-value", "version": 1}]);
    let body = with(
        "double",
        json!({"mode": "IMPORT", "alias": "secret-value", "references": references}),
    );
    for line in [
        "GET /schemas/ids/1?subject=own-value",
        "GET /schemas/ids/1/versions",
        &format!("GET /schemas/guids/{}", guid.as_str().unwrap()),
        "GET /subjects/secret-value/versions/1/schema",
        "GET /subjects/own-key/versions/1",
        "GET /contexts/.other/subjects/own-value/versions",
        "GET /config/secret-value",
        "POST /compatibility/subjects/secret-value/versions",
        "POST /subjects/own-value/versions",
        "DELETE /subjects/secret-value",
        "PUT /subjects/own-value/versions/7",
        "PUT /config/own-value",
        "PUT /mode/own-value?force=true",
        "DELETE /config",
    ] {
        assert_eq!(rig.call_as(&Owner, line, &body).1["error_code"], 40301, "{line}");
    }
    for line in ["GET /subjects", "GET /schemas"] {
        let list = rig.call_as(&Owner, line, &body).1.to_string();
        assert!(list.contains("own-value") && !list.contains("secret"), "{list}");
    }
}
