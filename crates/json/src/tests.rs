//! Compares the parser and the paths with a plain parser that builds a tree.

use std::fmt;

use proptest::prelude::*;
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::number::{has_valid_exponent, positions, replace};
use crate::{
    Json, Map, Number, Object, Sieve, Spelling, Step, Value, any_at, is_valid, parse, respell,
};

/// `serde_json` checks the text and limits its nesting. Each time it reports a number, the next one of the text is taken.
fn plain(text: &str) -> Result<Value, serde_json::Error> {
    let read = |checked: &str| {
        let mut numbers = positions(text).map(|at| &text[at]);
        let mut reader = serde_json::Deserializer::from_str(checked);
        let value = Builder(&mut numbers).deserialize(&mut reader)?;
        reader.end().map(|()| value)
    };
    read(text).or_else(|error| match error.to_string().starts_with("number out of range") {
        // No double can hold `1e400`.
        true => serde_json::from_str::<IgnoredAny>(text)
            .and_then(|_| read(&replace(text, |_| Some("0".to_owned())))),
        false => Err(error),
    })
}

/// Has the numbers that are left.
struct Builder<'a, 'text>(&'a mut dyn Iterator<Item = &'text str>);

impl Builder<'_, '_> {
    fn number<E: de::Error>(self) -> Result<Value, E> {
        let number = self.0.next().filter(|digits| has_valid_exponent(digits));
        number
            .map(|digits| Value::Number(Number(digits.into())))
            .ok_or_else(|| E::custom("number out of range"))
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_, '_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_, '_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Value, E> {
        Ok(flag.into())
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<Value, E> {
        self.number()
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Value, E> {
        self.number()
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Value, E> {
        self.number()
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        let mut all = Vec::new();
        while let Some(value) = array.next_element_seed(Builder(&mut *self.0))? {
            all.push(value);
        }
        Ok(Value::Array(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut all = Map::default();
        while let Some(name) = object.next_key()? {
            all.insert(name, object.next_value_seed(Builder(&mut *self.0))?);
        }
        Ok(all.into())
    }
}

fn plain_any(steps: &[Step], value: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
    let Some((step, rest)) = steps.split_first() else { return test(value) };
    let within = |inner: &Value| plain_any(rest, inner, test);
    match (step, value) {
        (Step::Field(name), _) => value.get(name).is_some_and(within),
        (Step::Index(index), Value::Array(all)) => all.get(*index).is_some_and(within),
        (Step::Any, Value::Array(all)) => all.iter().any(within),
        (Step::Any, Value::Object(all)) => all.values().any(within),
        (Step::Index(_) | Step::Any, _) => false,
    }
}

/// The text of a tree, written without a tape.
fn printed(value: &Value) -> String {
    let quoted = |text: &str| serde_json::to_string(text).unwrap();
    let property =
        |(name, value): (&String, &Value)| format!("{}:{}", quoted(name), printed(value));
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(flag) => flag.to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => quoted(text),
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(printed)).join(",")),
        Value::Object(all) => format!("{{{}}}", Vec::from_iter(all.iter().map(property)).join(",")),
    }
}

/// The tree that [`crate::parts`] describes.
fn from_parts(text: &str) -> Option<Value> {
    let parts = crate::parts(text).ok()?.into_iter().map(|part| {
        let value = plain(part.json).unwrap();
        assert_eq!(value.as_str(), part.string.as_deref());
        (part.name.unwrap_or_default().into_owned(), value)
    });
    match text.as_bytes()[0] {
        b'{' => Some(parts.collect::<Map>().into()),
        b'[' => Some(parts.map(|(_, value)| value).collect()),
        _ => parse(text).ok(),
    }
}

/// Mostly JSON, with repeated names, escapes, long numbers and some mistakes.
fn document() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        20 => r#"1|1\.0|true|null|-0|1e400|12345678901234567890123|"a"|"\\u0061"|"\\ud83d\\ude00ä""#,
        1 => r#"01|1\.|-|1e99999999999|NaN|-Infinity|"\\ud83d"|"\\x"|"\t"|tru|1,|"#,
    ];
    leaf.prop_recursive(4, 24, 4, |inner| {
        let field = (r#""a"|"b"|"\\u0061"| "c" "#, inner.clone())
            .prop_map(|(name, value)| format!("{name}:{value}"));
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(|all| format!("[{}]", all.join(","))),
            prop::collection::vec(field, 0..7).prop_map(|all| format!("{{{}}}", all.join(", "))),
        ]
    })
}

fn path() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        "[ab]".prop_map(Step::Field),
        (0..2_usize).prop_map(Step::Index),
        Just(Step::Any)
    ];
    prop::collection::vec(step, 0..4)
}

#[test]
fn the_nesting_has_one_limit() {
    for (open, close) in [("[", "]"), ("{\"a\":", "}")] {
        for depth in [127, 128, 100_000] {
            let text = format!("{}1{}", open.repeat(depth), close.repeat(depth));
            let verdicts = [
                parse(&text).is_ok(),
                is_valid(&text),
                any_at(&text, &[Step::Any], &|_| true).is_ok(),
                crate::parts(&text).is_ok(),
            ];
            assert_eq!(verdicts, [plain(&text).is_ok(); 4], "{depth}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_parser_and_the_paths_agree_with_a_tree(text in document(), steps in path()) {
        let tree = plain(&text).ok();
        prop_assert_eq!(parse(&text).ok().map(|value| value.to_string()), tree.as_ref().map(Value::to_string));
        prop_assert_eq!(is_valid(&text), tree.is_some());
        if let Some((tape, tree)) = crate::borrow(&text).ok().zip(tree.as_ref()) {
            prop_assert_eq!(tape.root().to_string(), printed(tree));
            let mut finder = tape.root().as_object().map(Object::finder);
            for name in ["b", "a", "c", "a", "d"] {
                let found = finder.as_mut().and_then(|it| it.get(name)).map(Value::from);
                prop_assert_eq!(found.as_ref(), tree.get(name));
            }
        }
        prop_assert_eq!(from_parts(&text), tree.clone());
        let one = Value::from(1);
        for test in [&(|value: &Value| *value == one) as &dyn Fn(&Value) -> bool, &|value| *value == "a", &|_| true] {
            let passes = tree.as_ref().map(|tree| plain_any(&steps, tree, test));
            let test = &|json: Json<'_>| test(&json.into());
            prop_assert_eq!(any_at(&text, &steps, test).ok(), passes);
            prop_assert!(passes != Some(true) || Sieve::of(&steps).is_none_or(|sieve| sieve.may_pass(text.as_bytes(), test)));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_tape_sorts_and_compares_like_a_tree(text in document(), other in document()) {
        if let Some((tape, tree)) = crate::borrow(&text).ok().zip(plain(&text).ok()) {
            let (mut sorted, mut written) = (tree.clone(), Vec::new());
            sorted.sort_all_objects();
            tape.root().write_sorted(&mut written);
            prop_assert_eq!(String::from_utf8(written).unwrap(), printed(&sorted));
            let similar = [("1.0", "1"), ("1.0", "2"), ("\"b\"", "\"d\""), ("1,", "")].map(|(old, new)| text.replacen(old, new, 1));
            for other in similar.iter().chain([&other]).filter_map(|it| plain(it).ok()).chain([sorted]) {
                prop_assert_eq!(tape.root() == other, tree == other);
            }
        }
    }
}

#[test]
fn a_repeated_name_counts_once_in_a_large_object() {
    let properties = Vec::from_iter((0..100).map(|at| format!(r#""n{}":[{at}]"#, at % 70)));
    let text = format!("{{{}}}", properties.join(","));
    let (tape, tree) = (crate::borrow(&text).unwrap(), plain(&text).unwrap());
    assert_eq!(tape.root().to_string(), printed(&tree));
    let mut finder = tape.root().as_object().unwrap().finder();
    for name in ["n0", "n69", "n1", "n70", "n29"] {
        assert_eq!(finder.get(name).map(Value::from).as_ref(), tree.get(name));
    }
}

/// Moving them at each level would cost the depth times the size.
#[test]
fn repeated_names_leave_the_tokens_where_they_are() {
    let text = format!("{}[7]{}", r#"{"a":0,"a":"#.repeat(100), "}".repeat(100));
    let tape = crate::borrow(&text).unwrap();
    assert_eq!(tape.0.len(), 100 * 4 + 2);
    assert_eq!(tape.root().to_string(), printed(&plain(&text).unwrap()));
}

#[test]
fn the_sieve_rules_out_a_text_without_a_fitting_value() {
    let sieve = Sieve::of(&[Step::Field("a".to_owned())]).unwrap();
    let texts = [r#"{"a" : 1}"#, r#"{"\u0061":1}"#, r#"{"a":2,"b":1}"#, r#"["a",1]"#];
    let verdicts = texts.map(|text| sieve.may_pass(text.as_bytes(), &|json| json.to() == Some(1)));
    assert_eq!(verdicts, [true, true, false, false]);
}

#[test]
fn numbers_keep_their_text_and_their_place() {
    let text =
        r#"{"1\"2":[true,"\\",-0,1.50,1E+400],"b":{"-3":false,"c":12345678901234567890123}}"#;
    assert_eq!(parse(text).unwrap().to_string(), text);
    assert_eq!(parse(r#"{"a": 1, "b": 2, "a": 3}"#).unwrap().to_string(), r#"{"a":3,"b":2}"#);
    for invalid in ["", "1-2", "[1e400,01]", "[1.]", "1 2", "1e-99999999999", "[1e]"] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}

proptest::proptest! {
    #[test]
    fn a_text_has_the_escapes_of_serde_json(text in r#"[\x00-\x20"\\/a\x7fä😀]{0,80}"#) {
        assert_eq!(Json::String(&text).to_string(), serde_json::to_string(&text).unwrap());
    }

    #[test]
    fn the_rounded_spelling_is_that_of_serde_json(
        text in r#"\[("[0-9e.ä-]{0,3}",)?-?(0|[1-9][0-9]{0,24})(\.[0-9]{1,24})?([eE][+-]?[0-9]{1,2})?\]"#
    ) {
        let rounded = serde_json::from_str::<serde_json::Value>(&text).unwrap().to_string();
        assert_eq!(respell(&text, Spelling::Rounded), rounded);
        assert_eq!(parse(&respell(&text, Spelling::Exact)).unwrap(), parse(&text).unwrap());
    }
}
