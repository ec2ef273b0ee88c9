//! What the filter of a view and its clients get from the registry.

use std::collections::BTreeSet;

use kalda_registry::{Action, Age, Resource, Rights, TopicSchemas};
use kalda_schemas::{Absence, Catalog, SchemaId, Side};
use serde_json::{Value, json};

use crate::{Rig, avro, with};

/// It may describe only a view of `orders`.
struct Reader;

impl Rights for Reader {
    fn allows(&self, _: Action, _: Resource<'_>) -> bool {
        false
    }

    fn view_sources(&self) -> BTreeSet<String> {
        ["orders".to_owned()].into()
    }
}

/// The ids are 1 for the reference, 2 for the orders, and 3 for the secret.
fn rig() -> Rig {
    let (mut rig, state) = (Rig::default(), r#"{"type":"enum","name":"State","symbols":["NEW"]}"#);
    rig.register("state", json!({"schema": state}));
    let references = json!([{"name": "State", "subject": "state", "version": 1}]);
    rig.register("orders-value", with("State", json!({"references": references})));
    rig.register("secret-value", avro("int"));
    rig
}

#[test]
fn a_client_of_a_view_reads_only_the_schemas_of_its_records() {
    let mut rig = rig();
    for (line, status) in [
        ("GET /schemas/ids/2", 200),
        ("GET /schemas/ids/2?subject=view-value", 200),
        ("GET /subjects/state/versions/1?deleted=true", 200),
        ("GET /schemas/ids/3?subject=view-value", 403),
        ("GET /subjects/secret-value/versions/1", 403),
        ("GET /subjects/state/versions/2", 403),
        ("GET /config/orders-value", 403),
        ("POST /subjects/orders-value/versions", 403),
        ("DELETE /subjects/orders-value", 403),
    ] {
        assert_eq!(rig.call_as(&Reader, line, &avro("long")).0, status, "{line}");
    }
    assert_eq!(rig.call_as(&Reader, "GET /subjects", &Value::Null).1, json!([]));
}

#[test]
fn only_a_current_state_knows_that_an_id_is_unregistered() {
    let rig = rig();
    let read = |age, id| {
        let schema =
            TopicSchemas::new(&rig.registry, age, "orders").find(SchemaId::Number(id), Side::Value);
        schema.map(|it| it.show(None, &[0]).unwrap())
    };
    assert_eq!(read(Age::Earlier, 2), Ok("\"NEW\"".to_owned()));
    assert_eq!(
        [read(Age::Earlier, 3), read(Age::Current, 3)],
        [Err(Absence::Unavailable), Ok("0".to_owned())]
    );
    assert_eq!(
        [read(Age::Earlier, 4), read(Age::Current, 4)],
        [Err(Absence::Unavailable), Err(Absence::Unregistered)]
    );
}
