//! Protobuf schemas and their data.

#![no_main]

mod schema;

libfuzzer_sys::fuzz_target!(|input: &[u8]| schema::exercise(
    kalda_schemas::Format::Protobuf,
    input
));
