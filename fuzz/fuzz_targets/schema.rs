//! The assertions for the schemas of all formats.

use kalda_schemas::columns::{Cell, Cells};
use kalda_schemas::{Change, Form, Format, Policy, Schema, Style};

/// The input is a schema, a zero, and something that is used as data, as JSON and as a second schema.
pub fn exercise(format: Format, input: &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let (text, rest) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let parse = |text: &[u8]| Schema::parse(format, &String::from_utf8_lossy(text), &[]);
    let Ok(schema) = parse(text) else { return };
    let is_valid = schema.check().is_ok();
    for form in [Form::Canonical, Form::Normal, Form::Resolved, Form::Serialized] {
        let Ok(printed) = schema.print(form) else { continue };
        if let (Ok(again), true, Form::Canonical) = (parse(printed.as_bytes()), is_valid, form) {
            assert_eq!(again.print(form), Ok(printed), "a stored schema would get a second id");
        }
    }
    let other = parse(rest);
    let change = Change { writer: &schema, reader: other.as_ref().unwrap_or(&schema) };
    let _any = Schema::compare(change, Policy::Strict);
    let mut data = rest;
    if let Some(Ok(columns)) = schema.message(None, &mut data).map(|it| schema.columns(it)) {
        let mut row = Cells::default();
        if schema.read_cells(&columns, data, &mut row).is_ok() {
            let sizes =
                row.cells.iter().map(|it| if let Cell::Bytes(size) = it { *size } else { 0 });
            assert_eq!(
                sizes.sum::<usize>(),
                row.bytes.len(),
                "a table would get another column's bytes"
            );
        }
    }
    for style in [Style::Readable, Style::Standard] {
        let decoded = schema.decode(None, rest, style);
        let json = decoded.as_deref().map_or(String::from_utf8_lossy(rest), Into::into);
        let is_json = serde_json::from_str::<Box<serde_json::value::RawValue>>(&json).is_ok();
        assert!(is_json || decoded.is_err());
        let _any = schema.encode(&json, style, &mut Vec::new());
    }
}
