//! The headers of requests and responses. The length of the frame has already been read.
//!
//! Used by the connections of server and client.

use bytes::{BufMut, Bytes, BytesMut};

use crate::api_key::{ApiKey, request_header_version, response_header_version};
use crate::cursor::Cursor;
use crate::wire::{self, Field, Version};
use crate::{DecodeError, EncodeError};

const PLAIN: Version = Version::plain(0, false);

/// The first eight bytes of every request. They are enough to return an error for an unknown
/// request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestPrefix {
    /// The API key, which may be unknown.
    pub api_key: i16,
    /// The version, which may be unsupported.
    pub api_version: i16,
    /// The correlation id for the response.
    pub correlation_id: i32,
}

impl RequestPrefix {
    const SIZE: usize = 8;

    /// Reads the prefix without consuming it.
    #[inline]
    pub fn peek(frame: &[u8]) -> Result<Self, DecodeError> {
        let Some(&[k0, k1, v0, v1, c0, c1, c2, c3]) = frame.first_chunk::<8>() else {
            return Err(DecodeError::Truncated { needed: 8, remaining: frame.len() });
        };
        Ok(Self {
            api_key: i16::from_be_bytes([k0, k1]),
            api_version: i16::from_be_bytes([v0, v1]),
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
        })
    }
}

/// The header of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestHeader<'a> {
    /// The requested API.
    pub api_key: ApiKey,
    /// The version of the request and its response. It may be unsupported.
    pub api_version: i16,
    /// The response repeats this number, so that the client finds the request.
    pub correlation_id: i32,
    /// The client's name for itself.
    pub client_id: Option<&'a str>,
}

impl<'a> RequestHeader<'a> {
    /// Appends the header. The client id always has the classic string format, so that any broker
    /// can read it.
    pub fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
        out.put_i16(self.api_key.value());
        out.put_i16(self.api_version);
        out.put_i32(self.correlation_id);
        match self.client_id {
            None => out.put_i16(-1),
            Some(id) => {
                let (length, max) = (id.len(), i16::MAX as usize);
                out.put_i16(id.len().try_into().map_err(|_| EncodeError::TooLong { length, max })?);
                out.put_slice(id.as_bytes());
            }
        }
        wire::write_no_tags(out, self.flexibility())
    }

    /// Splits a frame into the header and the request after it.
    ///
    /// # Errors
    /// The API key is unknown, or the header is malformed.
    #[inline]
    pub fn decode(frame: &'a [u8]) -> Result<(Self, &'a [u8]), DecodeError> {
        let RequestPrefix { api_key, api_version, correlation_id } = RequestPrefix::peek(frame)?;
        let api_key = ApiKey::from_i16(api_key).ok_or(DecodeError::UnknownApiKey(api_key))?;
        let mut rest = Cursor { bytes: &frame[RequestPrefix::SIZE..] };
        let client_id = rest.nullable_string(PLAIN)?;
        let header = Self { api_key, api_version, correlation_id, client_id };
        rest.skip_tags(header.flexibility())?;
        Ok((header, rest.bytes))
    }

    /// The number of bytes that [`RequestHeader::encode`] appends.
    #[must_use]
    pub fn size(&self) -> usize {
        let client_id = self.client_id.map_or(0, str::len);
        10 + client_id + usize::from(self.flexibility().flexible)
    }

    fn flexibility(&self) -> Version {
        let number = request_header_version(self.api_key, self.api_version);
        Version::plain(number, number >= 2)
    }
}

/// The header of a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseHeader {
    /// The correlation id of the request.
    pub correlation_id: i32,
}

impl ResponseHeader {
    /// Appends the header of the response to a request of this API and version.
    pub fn encode(self, out: &mut BytesMut, key: ApiKey, version: i16) {
        out.extend_from_slice(&self.correlation_id.to_be_bytes());
        if response_header_version(key, version) >= 1 {
            // No tagged fields.
            out.extend_from_slice(&[0]);
        }
    }

    /// Reads the header of the response to a request of this API and version.
    pub fn decode(input: &mut Bytes, key: ApiKey, version: i16) -> Result<Self, DecodeError> {
        let correlation_id = i32::read(input, PLAIN)?;
        let number = response_header_version(key, version);
        wire::skip_tags(input, Version::plain(number, number >= 1))?;
        Ok(Self { correlation_id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(api_key: ApiKey, api_version: i16, client_id: Option<&str>) -> RequestHeader<'_> {
        RequestHeader { api_key, api_version, correlation_id: 7, client_id }
    }

    fn encoded(header: &RequestHeader<'_>) -> Bytes {
        let mut out = BytesMut::new();
        header.encode(&mut out).unwrap();
        assert_eq!(out.len(), header.size());
        out.freeze()
    }

    #[test]
    fn the_client_id_is_never_compact() {
        let classic = encoded(&header(ApiKey::Metadata, 8, Some("me")));
        assert_eq!(classic[..], [0, 3, 0, 8, 0, 0, 0, 7, 0, 2, b'm', b'e']);
        let flexible = encoded(&header(ApiKey::Metadata, 9, Some("me")));
        assert_eq!(flexible[..], [0, 3, 0, 9, 0, 0, 0, 7, 0, 2, b'm', b'e', 0]);
        let absent = encoded(&header(ApiKey::Metadata, 9, None));
        assert_eq!(absent[..], [0, 3, 0, 9, 0, 0, 0, 7, 255, 255, 0]);
    }

    #[test]
    fn decoding_leaves_the_body_and_skips_unknown_tags() {
        let mut frame = BytesMut::from(&encoded(&header(ApiKey::Metadata, 12, Some("me")))[..]);
        frame.truncate(frame.len() - 1);
        frame.extend_from_slice(&[1, 9, 2, 0xaa, 0xbb, 0xcc]);
        let (read, body) = RequestHeader::decode(&frame).unwrap();
        assert_eq!(read, header(ApiKey::Metadata, 12, Some("me")));
        assert_eq!(body, [0xcc]);
    }

    #[test]
    fn the_prefix_of_an_invalid_frame_is_readable() {
        let frame: &[u8] = &[0x7f, 0xff, 0, 1, 0, 0, 0, 9];
        let prefix = RequestPrefix::peek(frame).unwrap();
        assert_eq!((prefix.api_key, prefix.correlation_id), (0x7fff, 9));
        let unknown = RequestHeader::decode(frame);
        assert_eq!(unknown, Err(DecodeError::UnknownApiKey(0x7fff)));
        for length in 0..8 {
            assert!(RequestPrefix::peek(&frame[..length]).is_err());
            assert!(RequestHeader::decode(&frame[..length]).is_err());
        }
    }

    #[test]
    fn response_headers_are_flexible_except_for_api_versions() {
        let bytes = |key, version| {
            let mut out = BytesMut::new();
            ResponseHeader { correlation_id: 1 }.encode(&mut out, key, version);
            let mut input = out.clone().freeze();
            let read = ResponseHeader::decode(&mut input, key, version).unwrap();
            assert_eq!((read.correlation_id, input.len()), (1, 0));
            out
        };
        assert_eq!(bytes(ApiKey::Metadata, 8)[..], [0, 0, 0, 1]);
        assert_eq!(bytes(ApiKey::Metadata, 9)[..], [0, 0, 0, 1, 0]);
        assert_eq!(bytes(ApiKey::ApiVersions, 4)[..], [0, 0, 0, 1]);
    }
}
