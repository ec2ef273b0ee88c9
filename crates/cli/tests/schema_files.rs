//! Files with schemas are registered with their references, and their types convert cells and keys.

use kalda_testing::Broker;
use tempfile::TempDir;

use crate::records::run;

/// A broker with a registry, and a directory that `@` stands for in a command.
struct Desk {
    broker: Broker,
    directory: TempDir,
}

impl Desk {
    async fn start() -> Self {
        let broker = Broker::start_with(&[("schema.registry.listener", "localhost:0")]).await;
        Self { broker, directory: tempfile::tempdir().unwrap() }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn run(&self, line: &str, input: &str) -> Result<String, String> {
        let line = line.replace(" @", &format!(" {}/", self.directory.path().display()));
        run(&self.broker, &line, input)
    }

    #[track_caller]
    fn refuses(&self, line: &str, input: &str, words: &str) {
        let error = self.run(line, input).unwrap_err();
        assert!(error.contains(words), "{error}");
    }

    fn records(&self, topic: &str) -> String {
        self.run(&format!("consume {topic} -e --schema -K="), "").unwrap()
    }
}

fn record(name: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, it)| format!(r#"{{"name":"{name}","type":{it}}}"#));
    let fields = Vec::from_iter(fields).join(",");
    format!(r#"{{"type":"record","name":"{name}","namespace":"shop","fields":[{fields}]}}"#)
}

#[tokio::test]
async fn the_types_of_each_format_convert_the_cells() {
    let desk = Desk::start().await;
    let fields = [
        ("id", r#""long""#),
        ("zip", r#""string""#),
        ("price", r#""double""#),
        ("active", r#""boolean""#),
        ("stock", r#"["null","int"]"#),
        ("at", r#"{"type":"long","logicalType":"timestamp-millis"}"#),
    ];
    desk.write("i.avsc", &record("Item", &fields));
    desk.write(
        "i.proto",
        "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; message Item { int64 id = 1; string zip = 2;
         double price = 3; bool active = 4; optional int32 stock = 5; google.protobuf.Timestamp at = 6; }",
    );
    desk.write(
        "i.json",
        r##"{"properties": {"id": {"$ref": "#/$defs/id"}, "price": {"type": "number"}, "active": {"type": "boolean"},
        "stock": {"type": ["integer", "null"]}, "at": {"type": "string", "format": "date-time"}},
        "$defs": {"id": {"type": "integer"}}}"##,
    );
    desk.write("i.csv", "ID;zip;Price;active;stock;at\n1;01;1.002,5;TRUE;;02.01.1970 01:00:01,5\n");
    let options = "--csv @i.csv --decimal comma --dates dmy --zone +01:00";
    for (format, rest) in [
        ("avsc", r#""stock":null,"at":86401500"#),
        ("proto", r#""at":"1970-01-02T00:00:01.500Z""#),
        ("json", r#""stock":null,"at":"1970-01-02T01:00:01.5+01:00""#),
    ] {
        desk.run(&format!("produce {format} --schema-file @i.{format} {options}"), "").unwrap();
        let wanted = format!(r#"={{"id":1,"zip":"01","price":1002.5,"active":true,{rest}}}"#);
        assert_eq!(desk.records(format).trim_end(), wanted);
    }
    desk.refuses("produce avsc --schema --csv", "id,town\n", "has no field \"town\"");
}

#[tokio::test]
async fn a_file_with_a_flaw_leaves_no_record() {
    let desk = Desk::start().await;
    desk.write("d.avsc", &record("Day", &[("day", r#"{"type":"int","logicalType":"date"}"#)]));
    desk.write("d.csv", "day\n1970-01-03\n46082\n");
    desk.run("topic create t", "").unwrap();
    desk.refuses("produce t --csv @d.csv --schema-file @d.avsc", "", "line 3 ");
    assert_eq!(desk.records("t"), "");
    desk.run("produce t --csv @d.csv --schema -c 1", "").unwrap();
    desk.run("produce t --csv --schema --numbers day", "day\n5\n").unwrap();
    assert_eq!(desk.records("t"), "={\"day\":2}\n={\"day\":5}\n");
}

#[tokio::test]
async fn the_schema_of_a_key_decides_its_type() {
    let desk = Desk::start().await;
    desk.write("string.avsc", r#""string""#);
    desk.write("long.avsc", r#""long""#);
    desk.write("record.avsc", &record("Key", &[("id", r#""long""#)]));
    for (schema, key) in [("string", r#""7""#), ("long", "7"), ("record", r#"{"id":7}"#)] {
        let produce = format!("produce {schema} --key-schema-file @{schema}.avsc");
        desk.run(&format!("{produce} --key-field id"), "{\"id\":7}\n{\"id\":\"7\"}").unwrap();
        desk.run(&format!("{produce} --key-field id --csv"), "id\n7").unwrap();
        desk.run(&format!("{produce} -K="), &format!("{key}=x")).unwrap();
        let records = desk.records(schema);
        assert_eq!(
            Vec::from_iter(records.lines().map(|it| it.split('=').next().unwrap())),
            [key; 4]
        );
    }
    desk.run("produce names --key-schema-file @string.avsc -K=", "anna=1\n42=2").unwrap();
    assert_eq!(desk.records("names"), "\"anna\"=1\n\"42\"=2\n");
    desk.refuses("produce long --key-schema -K=", "anna=1", "\"anna\" is not a number");
}

#[tokio::test]
async fn a_saved_request_registers_the_schema_within() {
    let desk = Desk::start().await;
    let sale = record("Sale", &[("id", r#""long""#)]);
    desk.write("sale.json", &serde_json::json!({ "schema": sale, "id": 99 }).to_string());
    assert!(desk.run("schema register t-value @sale.json", "").unwrap().contains("the id 1"));
    desk.refuses("produce t --schema", "{\"nonsense\":true}", "id: the field is missing");
    desk.write("data.json", r#"{"id":1}"#);
    desk.refuses("schema register other @data.json", "", "--type");
    desk.write("text.json", r#"{"type":"string"}"#);
    desk.run("schema register other @text.json --type avro", "").unwrap();
    assert!(desk.run("schema describe other", "").unwrap().contains("AVRO"));
}

#[tokio::test]
async fn avro_brings_the_types_beside_it() {
    let desk = Desk::start().await;
    desk.write("c.avsc", &record("Customer", &[("home", r#""Address""#)]));
    desk.write("a.avsc", &record("Address", &[("land", r#"["null","shop.Land"]"#)]));
    desk.refuses(
        "schema register t-value @c.avsc",
        "",
        "shop.Address uses shop.Land, which no file",
    );
    desk.write("l.avsc", r#"{"type":"enum","name":"shop.Land","symbols":["DE"]}"#);
    desk.write("old.avsc", r#"{"type":"enum","name":"shop.Land","symbols":["DD"]}"#);
    desk.refuses("schema register t-value @c.avsc", "", "which both");
    assert_eq!(desk.run("schema list --json", "").unwrap(), "[]\n");

    desk.write("old.avsc", "no schema");
    let value = r#"{"home":{"land":"DE"}}"#;
    desk.run("produce t --schema-file @c.avsc", value).unwrap();
    assert_eq!(desk.records("t"), format!("={value}\n"));
    assert_eq!(desk.run("schema list", "").unwrap(), "shop.Address\nshop.Land\nt-value\n");

    desk.write("far/c.avsc", &record("Customer", &[("home", r#""Address""#)]));
    let register = "schema register u-value @far/c.avsc --reference";
    desk.refuses(
        &format!("{register} shop.Address=shop.Address@2"),
        "",
        "the reference shop.Address",
    );
    desk.run(&format!("{register} shop.Address"), "").unwrap();
    desk.run("produce u --schema", value).unwrap();
}

#[tokio::test]
async fn a_json_schema_brings_the_files_of_its_references() {
    let desk = Desk::start().await;
    desk.write("c.json", r#"{"properties":{"home":{"$ref":"./parts/a.json"}}}"#);
    desk.write(
        "parts/a.json",
        r#"{"properties":{"zip":{"$ref":"https://a.example/z.json#/$defs/zip"}}}"#,
    );
    desk.write("parts/z.json", r#"{"$defs":{"zip":{"type":"string"}}}"#);
    desk.refuses("schema register t-value @c.json", "", "which is not the $id of");
    desk.write(
        "parts/z.json",
        r#"{"$id":"https://a.example/z.json","$defs":{"zip":{"type":"string"}}}"#,
    );
    desk.run("schema register t-value @c.json", "").unwrap();
    desk.run("produce t --schema", r#"{"home":{"zip":"01"}}"#).unwrap();
    desk.refuses("produce t --schema", r#"{"home":{"zip":1}}"#, "home: zip: expected string");
}

#[tokio::test]
async fn binary_numbers_are_printed_as_with_kcat() {
    let desk = Desk::start().await;
    desk.run("produce t -K=", "a=\0\0\0\0\0\0\x01\x02").unwrap();
    assert_eq!(desk.run("consume t -e -K= -s value=>q", "").unwrap(), "a=258\n");
    desk.refuses("consume t -e -s q", "", "do not fit -s 'q'");
    desk.refuses("consume t -e -s value=protobuf", "", "--schema");
}
