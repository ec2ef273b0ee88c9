//! kcat's `-s`: prints keys and values that are binary numbers. Pure.

use std::fmt::Write as _;

use kalda_client::ConsumedRecord;

use crate::failure::{Failure, Outcome};

const LETTERS: &str = "<>bBhHiIqQcs$ ";

/// How keys and values are unpacked.
#[derive(Default)]
pub(super) struct Serdes {
    key: Option<String>,
    value: Option<String>,
    /// Whether one of them is `avro`.
    pub(super) has_schema: bool,
}

impl Serdes {
    /// Reads options such as `value=>q`. One without a side is for both.
    pub(super) fn parse<'a>(options: impl Iterator<Item = &'a str>) -> Outcome<Self> {
        let mut serdes = Self::default();
        for option in options {
            let (sides, letters) = match option.split_once('=') {
                Some(("key", letters)) => (vec![&mut serdes.key], letters),
                Some(("value", letters)) => (vec![&mut serdes.value], letters),
                _ => (vec![&mut serdes.key, &mut serdes.value], option),
            };
            if letters == "avro" {
                serdes.has_schema = true;
            } else if !letters.is_empty() && letters.chars().all(|it| LETTERS.contains(it)) {
                sides.into_iter().for_each(|side| *side = Some(letters.to_owned()));
            } else {
                return Err(Failure::usage(format!(
                    "-s {option} is neither avro nor like value='>q'. --schema decodes all formats of a registry"
                )));
            }
        }
        Ok(serdes)
    }

    /// `shown`, with the text of the `stored` key and value. `None` stands for the stored record.
    pub(super) fn unpack(
        &self,
        stored: &ConsumedRecord,
        shown: Option<ConsumedRecord>,
    ) -> Outcome<Option<ConsumedRecord>> {
        if self.key.is_none() && self.value.is_none() {
            return Ok(shown);
        }
        let mut shown = shown.unwrap_or_else(|| stored.clone());
        for (name, letters, data, text) in [
            ("key", &self.key, &stored.key, &mut shown.key),
            ("value", &self.value, &stored.value, &mut shown.value),
        ] {
            let Some((letters, data)) = letters.as_ref().zip(data.as_ref()) else { continue };
            let unfit = || {
                Failure::Message(format!(
                    "offset {} of partition {}: the {name} has {} bytes, which do not fit -s '{letters}'",
                    stored.offset,
                    stored.partition,
                    data.len()
                ))
            };
            *text = Some(unpack(letters, data).ok_or_else(unfit)?.into());
        }
        Ok(Some(shown))
    }
}

/// As in kcat, only `$` refuses bytes that are left.
fn unpack(letters: &str, mut data: &[u8]) -> Option<String> {
    let (mut text, mut is_little_endian) = (String::new(), false);
    for letter in letters.chars() {
        match letter {
            '<' | '>' => is_little_endian = letter == '<',
            ' ' => text.push(' '),
            '$' => data.is_empty().then_some(())?,
            'c' => text.push((*data.split_off_first()?).into()),
            's' => text += &String::from_utf8_lossy(std::mem::take(&mut data)),
            _ => {
                let size = 1 << "bhiq".find(letter.to_ascii_lowercase())?;
                let mut bytes = data.split_off(..size)?.to_vec();
                if is_little_endian {
                    bytes.reverse();
                }
                let sign = -i128::from(letter.is_lowercase() && bytes[0] >= 0x80);
                let _ = write!(
                    text,
                    "{}",
                    bytes.iter().fold(sign, |all, it| all << 8 | i128::from(*it))
                );
            }
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_unpacked_as_in_kcat() {
        for (letters, data, text) in [
            (">q", &(-2_i64).to_be_bytes()[..], Some("-2")),
            ("Q$", &u64::MAX.to_be_bytes(), Some("18446744073709551615")),
            ("<h B cs", b"\x01\x02\xffabc", Some("513 255 abc")),
            ("i", b"\0\0\x01", None),
            ("h$", b"\0\0\x01", None),
        ] {
            assert_eq!(unpack(letters, data).as_deref(), text, "{letters}");
        }
    }
}
