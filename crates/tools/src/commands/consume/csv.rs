//! `consume --csv`: a row for each record, in which a spreadsheet computes and converts nothing.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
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

pub(super) fn row(record: &ConsumedRecord, headers: &[u8]) -> String {
    let headers = Some(headers).filter(|it| !it.is_empty());
    let cells = [record.key.as_deref(), record.value.as_deref(), headers]
        .map(|it| it.map(cell).unwrap_or_default());
    format!(
        "{},{},{},{}\n",
        record.partition.partition,
        record.offset,
        record.timestamp,
        cells.join(",")
    )
}

pub(super) fn cell(bytes: &[u8]) -> String {
    let Some(text) = str::from_utf8(bytes).ok().filter(|it| !it.contains('\0')) else {
        return format!("\"base64:{}\"", BASE64_STANDARD.encode(bytes));
    };
    format!("\"{}{}\"", if NOT_TEXT.is_match(text) { "'" } else { "" }, text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_and_numbers_stay_text() {
        let cells = [&b"=1+1"[..], b"007", b"a\"b", b"\xff"].map(cell).join(",");
        assert_eq!(cells, r#""'=1+1","'007","a""b","base64:/w==""#);
    }
}
