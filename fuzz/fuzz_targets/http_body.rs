//! The parsers of the HTTP API: the splitter of streams, compact JSON, and the position of a reader.
#![no_main]

use bytes::Bytes;
use kalda_http::{Failure, Position, Splitter, Unit, compact};
use libfuzzer_sys::fuzz_target;
use serde_json::Value;

fuzz_target!(|data: &[u8]| {
    for unit in [Unit::Line, Unit::Object] {
        assert_eq!(pieces(unit, data, 1), pieces(unit, data, usize::MAX));
    }
    let Ok(text) = str::from_utf8(data) else { return };
    let mut short = Vec::new();
    compact(text, &mut short);
    if let Ok(value) = serde_json::from_str::<Value>(text) {
        assert_eq!(serde_json::from_slice::<Value>(&short).unwrap(), value);
        assert!(!short.contains(&b'\n') && !short.contains(&b'\r'));
        if value.is_object() {
            assert_eq!(pieces(Unit::Object, &data.repeat(2), 3).unwrap(), [text.trim_ascii(); 2]);
        }
    }
    if let Ok(position) = text.parse::<Position>() {
        assert_eq!(position.to_string().parse(), Ok(position));
    }
});

fn pieces(unit: Unit, body: &[u8], part_len: usize) -> Result<Vec<Bytes>, Failure> {
    let (mut splitter, mut pieces) = (Splitter::new(unit), Vec::new());
    for part in body.chunks(part_len).map(Some).chain([None]) {
        match part {
            Some(part) => splitter.push(part),
            None => splitter.end(),
        }
        while let Some(piece) = splitter.take()? {
            pieces.push(piece);
        }
    }
    Ok(pieces)
}
