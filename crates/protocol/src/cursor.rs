//! Reads fields from borrowed bytes, for request headers and the fast path of Produce.

use crate::DecodeError;
use crate::wire::Version;

/// The longest string in bytes.
const STRING_LEN_MAX: usize = i16::MAX as usize;

/// Bytes that are read from the front.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a> {
    pub(crate) bytes: &'a [u8],
}

impl<'a> Cursor<'a> {
    #[inline]
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let truncated = DecodeError::Truncated { needed: length, remaining: self.bytes.len() };
        let (taken, rest) = self.bytes.split_at_checked(length).ok_or(truncated)?;
        self.bytes = rest;
        Ok(taken)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let truncated = DecodeError::Truncated { needed: N, remaining: self.bytes.len() };
        let (taken, rest) = self.bytes.split_first_chunk::<N>().ok_or(truncated)?;
        self.bytes = rest;
        Ok(*taken)
    }

    /// Most numbers have one or two bytes.
    #[inline]
    pub(crate) fn uvarint(&mut self) -> Result<u32, DecodeError> {
        match self.bytes {
            [byte @ ..0x80, rest @ ..] => {
                self.bytes = rest;
                Ok(u32::from(*byte))
            }
            [low @ 0x80..=0xff, high @ ..0x80, rest @ ..] => {
                self.bytes = rest;
                Ok(u32::from(low & 0x7f) | u32::from(*high) << 7)
            }
            _ => self.long_uvarint(),
        }
    }

    #[cold]
    fn long_uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0;
        for index in 0..5 {
            let [byte] = self.array()?;
            if index == 4 && byte > 0x0f {
                return Err(DecodeError::Varint);
            }
            value |= u32::from(byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Varint)
    }

    /// Reads the length of a byte field or an array; `None` is null.
    #[inline]
    pub(crate) fn length(&mut self, version: Version) -> Result<Option<usize>, DecodeError> {
        if version.flexible {
            return Ok((self.uvarint()? as usize).checked_sub(1));
        }
        Ok(usize::try_from(i32::from_be_bytes(self.array()?)).ok())
    }

    #[inline]
    pub(crate) fn nullable_string(
        &mut self,
        version: Version,
    ) -> Result<Option<&'a str>, DecodeError> {
        let length = if version.flexible {
            self.length(version)?
        } else {
            usize::try_from(i16::from_be_bytes(self.array()?)).ok()
        };
        let Some(length) = length else { return Ok(None) };
        if length > STRING_LEN_MAX {
            return Err(DecodeError::StringLength { length });
        }
        str::from_utf8(self.take(length)?).map(Some).map_err(|_| DecodeError::Utf8)
    }

    #[inline]
    pub(crate) fn skip_tags(&mut self, version: Version) -> Result<(), DecodeError> {
        if !version.flexible {
            return Ok(());
        }
        match self.bytes {
            [0, rest @ ..] => {
                self.bytes = rest;
                Ok(())
            }
            _ => self.skip_some_tags(),
        }
    }

    #[cold]
    fn skip_some_tags(&mut self) -> Result<(), DecodeError> {
        for _ in 0..self.uvarint()? {
            self.uvarint()?;
            let length = self.uvarint()? as usize;
            self.take(length)?;
        }
        Ok(())
    }
}
