//! The subject of a certificate as text, exactly as Java prints it (RFC 2253).
//!
//! The text becomes the client's principal, and ACLs and `super.users` compare it. It must therefore
//! escape separators: otherwise the organisation `x,CN=admin` would look like another user.

use super::certificate::{Attribute, Certificate};
use super::der::element;

/// The attributes that Java prints with a name.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The tags of UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString.
const STRINGS: [u8; 6] = [12, 19, 20, 22, 27, 30];

const ESCAPED: &str = ",=+<>#;\"\\";

/// The subject of a certificate in DER. `None` if the bytes are not a certificate.
#[must_use]
pub fn subject(certificate: &[u8]) -> Option<String> {
    let certificate = Certificate::parse(certificate)?;
    Some(name_text(&certificate.subject))
}

/// The time after which a certificate (DER) is no longer valid, in milliseconds.
#[must_use]
pub fn valid_until_ms(certificate: &[u8]) -> Option<i64> {
    let certificate = Certificate::parse(certificate)?;
    Some(*certificate.valid_s.end() * 1000)
}

/// The text of a name, its last part first.
fn name_text(name: &[Vec<Attribute<'_>>]) -> String {
    let mut parts: Vec<String> = Vec::new();
    for part in name {
        let attributes: Vec<String> = part.iter().map(attribute_text).collect();
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    parts.join(",")
}

fn attribute_text(Attribute { id, tag, value }: &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| known == id).map(|(_, keyword)| *keyword);
    match keyword {
        // Java decodes every kind of string as UTF-8.
        Some(keyword) if STRINGS.contains(tag) => {
            format!("{keyword}={}", escape(&String::from_utf8_lossy(value)))
        }
        _ => format!("{}=#{}", keyword.unwrap_or(id), hex::encode(element(*tag, &[value]))),
    }
}

fn escape(value: &str) -> String {
    let is_blank = |char: char| matches!(char, ' ' | '\r');
    let inner = value.trim_start_matches(is_blank);
    let leading = value.len() - inner.len();
    let inner = inner.trim_end_matches(is_blank);
    let mut text = String::with_capacity(value.len());
    for (at, char) in value.char_indices() {
        let is_outside = at < leading || at >= leading + inner.len();
        if is_outside || ESCAPED.contains(char) {
            text.push('\\');
        }
        match char {
            '\0' => text.push_str("\\00"),
            _ => text.push(char),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::certificate::name;
    use super::super::der::{SEQUENCE, take};
    use super::*;

    /// What `new X500Principal(der).getName()` of Java 17 returned: the DER of a name in
    /// hexadecimal digits, and the text with `\n`, `\r`, `\t` and `\u{fffd}` escaped.
    const JAVA: &str = include_str!("../../testdata/subjects.txt");

    #[test]
    fn subjects_are_printed_like_java_does() {
        let mut count = 0;
        for line in JAVA.lines() {
            let (digits, text) = line.split_once(' ').unwrap();
            let der = hex::decode(digits).unwrap();
            let name = name(take(&der, SEQUENCE).unwrap().0).unwrap();
            assert_eq!(name_text(&name).escape_debug().to_string(), text);
            count += 1;
        }
        assert_eq!(count, 42);
    }
}
