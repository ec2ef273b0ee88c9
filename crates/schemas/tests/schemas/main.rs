//! Tests of the three formats through the public interface. `crates/registry/tests` compares the
//! compatibility rules with those of Karapace, and `conformance` compares the bytes with other libraries.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod changes;
mod data;
mod forms;
mod itself;
mod limits;
mod numbers;
mod spellings;
mod unions;

use kalda_schemas::{Format, Schema, Style};
use proptest::test_runner::{Config, RngSeed};

/// Each run of a property tries the same cases.
fn seeded() -> Config {
    Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::with_cases(300) }
}

/// Parses a schema as a registry does with a new one.
fn checked(format: Format, text: &str) -> Result<Schema, String> {
    let schema = Schema::parse(format, text, &[])?;
    schema.check().map(|()| schema)
}

fn encode(schema: &Schema, json: &str, style: Style) -> Result<Vec<u8>, String> {
    let mut data = Vec::new();
    schema.encode(json, style, &mut data).map(|()| data)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, String>, words: &str) {
    let error = result.map(drop).expect_err(words);
    assert!(error.contains(words), "{error}");
}
