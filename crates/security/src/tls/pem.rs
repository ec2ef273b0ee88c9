//! PEM texts, read without regard to white space: inline values of a properties file have blanks where
//! the file had line breaks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// One `BEGIN … END` section.
#[derive(PartialEq, Eq)]
pub(super) struct Section<'a> {
    /// For example `CERTIFICATE`.
    pub(super) label: &'a str,
    /// The cipher and the initialisation vector of the header `DEK-Info`.
    pub(super) encryption: Option<(String, Vec<u8>)>,
    pub(super) der: Vec<u8>,
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// The headers of an encrypted section (RFC 1421), without blanks.
const ENCRYPTED: &str = "Proc-Type:4,ENCRYPTEDDEK-Info:";
/// The ciphers with an initialisation vector of 16 bytes. Others have 8.
const LONG_BLOCKS: [&str; 5] = ["AES", "ARIA", "CAMELLIA", "SEED", "SM4"];

/// The sections of a text. Text between them is ignored. `None` if a section is damaged.
pub(super) fn sections(text: &str) -> Option<Vec<Section<'_>>> {
    let mut sections = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find(BEGIN) {
        let (label, after) = rest[at + BEGIN.len()..].split_once(DASHES)?;
        let (body, after) = after.split_once(END)?;
        rest = after.strip_prefix(label)?.strip_prefix(DASHES)?;
        let body: String = body.chars().filter(|char| !char.is_whitespace()).collect();
        let (encryption, body) = match body.strip_prefix(ENCRYPTED) {
            Some(rest) => {
                let (cipher, rest) = rest.split_once(',')?;
                let is_long = LONG_BLOCKS.iter().any(|name| cipher.starts_with(name));
                let (iv, body) = rest.split_at_checked(if is_long { 32 } else { 16 })?;
                (Some((cipher.to_owned(), hex::decode(iv).ok()?)), body)
            }
            None => (None, &*body),
        };
        sections.push(Section { label, encryption, der: STANDARD.decode(body).ok()? });
    }
    Some(sections)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_may_be_blanks_or_missing() {
        let file =
            "subject=CN=a\n-----BEGIN CERTIFICATE-----\nYWJj\nZGVm\n-----END CERTIFICATE-----\n";
        for text in [file.to_owned(), file.replace('\n', " "), file.replace('\n', "")] {
            let text = text.repeat(2);
            let sections = sections(&text).unwrap();
            assert_eq!(sections.len(), 2);
            assert!(sections.iter().all(|it| it.label == "CERTIFICATE" && it.der == b"abcdef"));
        }
    }

    #[test]
    fn an_encrypted_section_names_its_cipher_in_every_layout() {
        let file = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\
                    DEK-Info: DES-EDE3-CBC,00112233445566FF\n\nYWJj\n-----END RSA PRIVATE KEY-----\n";
        for text in [file.to_owned(), file.replace('\n', " "), file.replace('\n', "")] {
            let section = sections(&text).unwrap().remove(0);
            let iv = vec![0, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0xff];
            assert_eq!(section.encryption, Some(("DES-EDE3-CBC".to_owned(), iv)));
            assert_eq!(section.der, b"abc");
        }
    }

    #[test]
    fn damaged_sections_are_refused() {
        let damaged = [
            "-----BEGIN X-----",
            "-----BEGIN X-----YWJj",
            "-----BEGIN X-----YWJj-----END Y-----",
            "-----BEGIN X-----!!!!-----END X-----",
            "-----BEGIN X-----YWJj-----END X",
        ];
        for text in damaged {
            assert!(sections(text).is_none(), "{text}");
        }
        assert!(sections("no section").unwrap().is_empty());
    }
}
