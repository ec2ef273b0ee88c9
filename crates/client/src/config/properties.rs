//! Java `.properties` files (`java.util.Properties.load`).
//!
//! Used by the client, the tools (`--command-config`) and the broker (`server.properties`).

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;

use super::{ConfigError, providers};

/// Settings by key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    /// Parses the bytes of a `.properties` file. Java reads them as ISO-8859-1, so every byte is a
    /// character and no file is invalid. Other characters are written as `\uXXXX`. A byte order mark
    /// of an editor is ignored.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self::parse(&match bytes {
            [0xff, 0xfe, rest @ ..] => String::from_utf16le_lossy(rest),
            [0xfe, 0xff, rest @ ..] => String::from_utf16be_lossy(rest),
            _ => bytes.trim_prefix(b"\xef\xbb\xbf").iter().copied().map(char::from).collect(),
        })
    }

    /// Parses the text of a `.properties` file with comments, continued lines and escapes. Blanks
    /// at the end of a value belong to it, as in Java.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut properties = Self::default();
        let text = text.replace("\r\n", "\n");
        let mut lines = text.split(['\n', '\r']);
        while let Some(line) = lines.next() {
            let line = line.trim_start_matches(BLANKS);
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let mut logical = line.to_owned();
            while is_continued(&logical) {
                logical.pop();
                let Some(next) = lines.next() else { break };
                logical.push_str(next.trim_start_matches(BLANKS));
            }
            let (key, value) = split_key(&logical);
            properties.set(unescape(key), unescape(value));
        }
        properties
    }

    /// Replaces references such as `${file:/path:key}` if `config.providers` is set (KIP-297), as Java's
    /// clients do. The builder of a client calls it.
    ///
    /// # Errors
    /// A provider is not known, or a referenced value does not exist.
    pub fn resolve(&mut self) -> Result<(), ConfigError> {
        const KEY: &str = "config.providers";
        if self.get(KEY).is_some_and(|providers| !providers.trim().is_empty()) {
            let environment = std::env::vars().collect_tree();
            providers::resolve(&mut self.0, &environment).map_err(ConfigError::new)?;
            self.remove(KEY);
        }
        Ok(())
    }

    /// Sets a key, replacing its value.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.0.insert(key.into(), value.into());
    }

    /// Sets a key from a `key=value` argument. The value may be empty and may contain `=`.
    ///
    /// # Errors
    /// Returns the argument if it has no `=` or no key.
    pub fn set_pair(&mut self, pair: &str) -> Result<(), String> {
        match pair.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                self.set(key, value);
                Ok(())
            }
            _ => Err(pair.to_owned()),
        }
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Removes a key.
    pub fn remove(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// All keys with their values, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Adds all of `other`; its values replace existing ones.
    pub fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }
}

/// Whether a line ends in an odd number of backslashes.
fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1
}

/// The blanks of Java's format.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// Splits at the first `=`, `:` or blank that is not escaped.
fn split_key(line: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let end = line.find(|char: char| {
        let ends = !is_escaped && (matches!(char, '=' | ':') || BLANKS.contains(&char));
        is_escaped = !is_escaped && char == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANKS);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, value.trim_start_matches(BLANKS))
}

/// Replaces escapes. `\uXXXX` is a UTF-16 code unit, so an emoji takes two.
fn unescape(text: &str) -> String {
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let escaped = if char == '\\' { chars.next() } else { None };
        let char = match escaped {
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                units.push(u16::from_str_radix(&digits, 16).unwrap_or(0xfffd));
                continue;
            }
            Some(other) => other,
            None if char == '\\' => break,
            None => char,
        };
        units.extend(char.encode_utf16(&mut [0; 2]).iter());
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_no_part_of_the_first_key() {
        let wide: Vec<u8> = "\u{feff}a=b\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in ["\u{feff}a=b\n".as_bytes(), &wide] {
            assert_eq!(Properties::from_bytes(bytes).get("a"), Some("b"));
        }
    }

    #[test]
    fn files_are_parsed_like_javas() {
        let text = "# c\n! c\n a = b\nc:d\ne f g\nlong=one,\\\n   two\npath=C\\:\\\\x\nempty\ntab=\\t.\\u0041\n";
        let properties = Properties::parse(text);
        let pairs: Vec<_> = properties.iter().collect();
        let expected = [
            ("a", "b"),
            ("c", "d"),
            ("e", "f g"),
            ("empty", ""),
            ("long", "one,two"),
            ("path", "C:\\x"),
            ("tab", "\t.A"),
        ];
        assert_eq!(pairs, expected);
    }

    #[test]
    fn bytes_are_latin_1_and_other_characters_are_escaped() {
        let file = b"# f\xfcr den Anfang\nname=M\xfcller\nsmile=\\uD83D\\uDE00\nend=x  \r\nlong=a,\\\r\n  b\n\x0ckey\x0cvalue";
        let properties = Properties::from_bytes(file);
        let pairs: Vec<_> = properties.iter().collect();
        let expected = [
            ("end", "x  "),
            ("key", "value"),
            ("long", "a,b"),
            ("name", "M\u{fc}ller"),
            ("smile", "\u{1f600}"),
        ];
        assert_eq!(pairs, expected);
    }

    #[test]
    fn a_pair_is_split_at_its_first_equals_sign() {
        let mut properties = Properties::default();
        properties.set_pair("a=b=c").unwrap();
        assert_eq!(properties.get("a"), Some("b=c"));
        assert_eq!(properties.set_pair("novalue"), Err("novalue".to_owned()));
        assert!(properties.set_pair("=x").is_err());
    }
}
