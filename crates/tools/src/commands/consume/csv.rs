//! `consume --csv`: a row for each record, in which a spreadsheet computes and converts nothing.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use csv::{QuoteStyle, WriterBuilder};
use kalda_client::ConsumedRecord;
use regex_lite::Regex;

/// Excel reads UTF-8 only after a byte order mark.
pub(super) const HEADER: &str = "\u{feff}partition,offset,timestamp,key,value,headers\n";

/// What a spreadsheet takes for a formula (<https://owasp.org/www-community/attacks/CSV_Injection>), a number or a
/// date. The console's downloads have the same rule.
static NOT_TEXT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)^\s*[=+\-@＝＋－＠]|^[\t\r\n']|^\s*[$(.]?\d[\d\s.,:/%et)+-]*$|^(true|false)$")
        .expect("the pattern is valid")
});

/// Fits most rows. The writer passes a longer one on in parts.
const BUFFER_BYTES: usize = 512;

pub(super) fn write(record: &ConsumedRecord, headers: &[u8], out: &mut Vec<u8>) {
    let numbers = [record.partition.partition.into(), record.offset.0, record.timestamp];
    let texts = [record.key.as_deref(), record.value.as_deref(), Some(headers)];
    let cells =
        numbers.iter().map(i64::to_string).chain(texts.map(|it| cell(it.unwrap_or_default())));
    let mut builder = WriterBuilder::new();
    builder.quote_style(QuoteStyle::NonNumeric).buffer_capacity(BUFFER_BYTES);
    builder.from_writer(out).write_record(cells).expect("a vector takes all");
}

fn cell(bytes: &[u8]) -> String {
    match str::from_utf8(bytes).ok().filter(|it| !it.contains('\0')) {
        None => format!("base64:{}", BASE64_STANDARD.encode(bytes)),
        Some(text) if NOT_TEXT.is_match(text) => format!("'{text}"),
        Some(text) => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_and_numbers_stay_text() {
        let cells = [&b"=1+1"[..], b"007", b"a\"b", b"\xff"].map(cell);
        assert_eq!(cells, ["'=1+1", "'007", "a\"b", "base64:/w=="]);
    }
}
