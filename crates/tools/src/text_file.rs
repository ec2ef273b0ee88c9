//! Reads small text files as editors and spreadsheets save them: UTF-8 or UTF-16, with or without a
//! byte order mark, with the line ends of any system.

use crate::failure::{Failure, Outcome};
use crate::input::unreadable;

/// The text of a file, with `\n` at the end of each line.
pub(crate) fn read(path: &str) -> Outcome<String> {
    let bytes = std::fs::read(path).map_err(|error| unreadable(path, &error))?;
    decode(&bytes).map_err(|why| Failure::Message(format!("{path} {why}")))
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, encoding, is_damaged) = encoding_rs::UTF_8.decode(bytes);
    if is_damaged {
        let line = text.split('\n').take_while(|it| !it.contains(char::REPLACEMENT_CHARACTER));
        let (line, encoding) = (line.count() + 1, encoding.name());
        return Err(format!(
            "has a character in line {line} that is not {encoding}: save it as UTF-8"
        ));
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "ü,1\n";
        let wide = |read: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}ü,1\r\n".encode_utf16().flat_map(read).collect()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            "ü,1\r".as_bytes().to_vec(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        assert!(decode(b"a\n\xfc").unwrap_err().contains("line 2"));
    }
}
