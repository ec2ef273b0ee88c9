//! The few DER elements that this crate reads and writes itself.

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_ID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;

/// Splits DER into the value of its first element, which must have this tag, and the rest.
pub(super) fn take(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (&[found, len], rest) = der.split_first_chunk()?;
    if found != tag {
        return None;
    }
    if len < 0x80 {
        return rest.split_at_checked(usize::from(len));
    }
    let (len, rest) = rest.split_at_checked(usize::from(len & 0x7f))?;
    if len.len() > 4 {
        return None;
    }
    let len = len.iter().fold(0, |len, byte| len << 8 | usize::from(*byte));
    rest.split_at_checked(len)
}

/// The tags and values of all elements.
pub(super) fn elements(mut der: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let mut found = Vec::new();
    while let Some(&tag) = der.first() {
        let (value, rest) = take(der, tag)?;
        found.push((tag, value));
        der = rest;
    }
    Some(found)
}

/// An element whose value consists of these parts.
pub(super) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let value = parts.concat();
    let len = value.len().to_be_bytes();
    let zeros = len.iter().take_while(|byte| **byte == 0).count().min(len.len() - 1);
    let len = &len[zeros..];
    let mut der = vec![tag];
    if value.len() >= 0x80 {
        der.push(0x80 | len.len().to_le_bytes()[0]);
    }
    der.extend(len);
    der.extend(value);
    der
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_of_every_length_are_read_again() {
        for (len, header) in [(0, 2), (0x7f, 2), (0x80, 3), (0xff, 3), (0x100, 4), (70_000, 5)] {
            let value = vec![7; len];
            let der = element(OCTET_STRING, &[&value]);
            assert_eq!(der.len(), len + header);
            assert_eq!(take(&der, OCTET_STRING), Some((&*value, &[][..])));
            assert_eq!(take(&der, INTEGER), None);
            assert_eq!(take(&der[..der.len() - 1], OCTET_STRING), None);
        }
        assert_eq!(take(&[4, 0x89, 0, 0, 0, 0, 0, 0, 0, 0, 0], OCTET_STRING), None);
    }
}
