//! A union of Avro keeps its branch on the way through the readable JSON.

use kalda_schemas::Format::Avro;
use kalda_schemas::Style::{Readable, Standard};
use proptest::prelude::*;
use proptest::sample::subsequence;

use crate::{assert_refused, checked, encode, seeded};

/// The name, the type, and values in the standard style. Many of them look alike.
#[rustfmt::skip]
const BRANCHES: &[(&str, &str, &[&str])] = &[
    ("boolean", r#""boolean""#, &["true"]),
    ("int", r#""int""#, &["1"]),
    ("long", r#""long""#, &["1", "9007199254740993"]),
    ("float", r#""float""#, &["1", "0.1", r#""NaN""#]),
    ("double", r#""double""#, &["1", "0.1", "1e300", "-0.0", r#""Infinity""#]),
    ("string", r#""string""#, &[r#""A""#, r#""NaN""#, r#""0xff""#, r#""1""#]),
    ("bytes", r#""bytes""#, &[r#""A""#, r#""ÿ""#]),
    ("F", r#"{"type":"fixed","name":"F","size":1}"#, &[r#""A""#]),
    ("D", r#"{"type":"fixed","name":"D","size":1,"logicalType":"decimal","precision":2,"scale":1}"#, &[r#""\u0001""#]),
    ("E", r#"{"type":"enum","name":"E","symbols":["A"]}"#, &[r#""A""#]),
    ("array", r#"{"type":"array","items":["int","long"]}"#, &["[]", r#"[{"long":1},{"int":1}]"#]),
    ("map", r#"{"type":"map","values":["long","string",{"type":"map","values":"int"}]}"#,
        &["{}", r#"{"id":{"long":1}}"#, r#"{"long":{"long":1}}"#, r#"{"E":{"string":"A"}}"#, r#"{"Deleted":{"map":{"id":1}}}"#, r#"{"map":{"map":{}}}"#]),
    ("Created", r#"{"type":"record","name":"Created","fields":[{"name":"id","type":"int"}]}"#, &[r#"{"id":1}"#]),
    ("Deleted", r#"{"type":"record","name":"Deleted","fields":[{"name":"id","type":"int"}]}"#, &[r#"{"id":1}"#]),
    ("a.Wide", r#"{"type":"record","name":"a.Wide","fields":[{"name":"id","type":"long","default":0},{"name":"long","type":"long","default":0}]}"#, &["{}"]),
    ("Long", r#"{"type":"record","name":"Long","fields":[{"name":"long","type":"long"}]}"#, &[r#"{"long":1}"#]),
];

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn a_union_keeps_its_branch(branches in subsequence(BRANCHES, 1..9).prop_shuffle()) {
        let types: Vec<_> = branches.iter().map(|it| it.1).collect();
        let schema = checked(Avro, &format!(r#"["null",{}]"#, types.join(","))).unwrap();
        for (at, (name, _, values)) in branches.iter().enumerate() {
            for value in *values {
                let data = encode(&schema, &format!(r#"{{"{name}":{value}}}"#), Standard).unwrap();
                assert_eq!(usize::from(data[0]), 2 * (at + 1));
                let json = schema.decode(None, &data, Readable).unwrap();
                assert_eq!(encode(&schema, &json, Readable), Ok(data), "{name}: {json}");
            }
        }
    }
}

#[test]
fn only_a_branch_that_needs_its_name_gets_it() {
    let record = |name: &str, field: &str| {
        format!(
            r#"{{"type":"record","name":"{name}","fields":[{{"name":"{field}","type":"int"}}]}}"#
        )
    };
    let all = [record("X", "a"), record("Y", "b"), record("Z", "a")].join(",");
    let schema = checked(Avro, &format!(r#"["null","string",{all}]"#)).unwrap();
    for json in ["null", r#""a""#, r#"{"a":1}"#, r#"{"b":1}"#, r#"{"Z":{"a":1}}"#] {
        let data = encode(&schema, json, Readable).unwrap();
        assert_eq!(schema.decode(None, &data, Readable).unwrap(), json);
    }
    for style in [Readable, Standard] {
        assert_refused(encode(&schema, r#"{"Y":{"b":"no"}}"#, style), "b: expected int");
    }
}

#[test]
fn a_map_with_the_name_of_a_branch_stays_a_map() {
    let schema = checked(Avro, r#"["string",{"type":"map","values":"string"}]"#).unwrap();
    for json in [r#""a""#, r#"{"string":"a"}"#, r#"{"other":"a"}"#] {
        let data = encode(&schema, json, Readable).unwrap();
        assert_eq!(schema.decode(None, &data, Readable).unwrap(), json);
    }
}
