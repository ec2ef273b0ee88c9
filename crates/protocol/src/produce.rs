//! A hand-written codec for Produce. It reads a request without copying it, and writes the response
//! piece by piece.
//!
//! Only the server's fast path uses it, where decoding into structs would cost too much. The
//! derived codec of [`crate::messages::produce`] is the reference, and tests compare both in every
//! version.

use bytes::BytesMut;
use kalda_model::Uuid;

use crate::cursor::Cursor;
use crate::messages::produce::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
};
use crate::wire::{self, Field as _, Version, Versioned as _};
use crate::{DecodeError, EncodeError, ErrorCode, Pieces};

/// The first version with record batches. Requests before it contain message sets.
const RECORD_BATCHES: i16 = 3;
/// From this version on, topic ids replace topic names.
const TOPIC_IDS: i16 = 13;
/// From this version on, the response may contain the endpoints of leaders.
const ENDPOINTS: i16 = 10;

/// A borrowed Produce request. [`ProduceView::read`] has validated it completely, so iterating
/// cannot fail.
#[derive(Clone, Copy, Debug)]
pub struct ProduceView<'a> {
    /// The transactional id, if any.
    pub transactional_id: Option<&'a str>,
    /// 0, 1, or -1 for all.
    pub acks: i16,
    /// How long to wait for the replicas, in milliseconds.
    pub timeout_ms: i32,
    topic_count: usize,
    /// Read once, because most requests have no other topic.
    first_topic: Option<ProduceTopicView<'a>>,
}

/// One topic of a [`ProduceView`].
#[derive(Clone, Copy, Debug)]
pub struct ProduceTopicView<'a> {
    /// The topic name; empty from v13 on.
    pub name: &'a str,
    /// The topic id; zero before v13.
    pub id: Uuid,
    partitions: Items<'a>,
}

/// One partition of a [`ProduceTopicView`].
#[derive(Clone, Copy, Debug)]
pub struct ProducePartitionView<'a> {
    /// The partition index.
    pub index: i32,
    /// The unchanged batches.
    pub records: Option<&'a [u8]>,
}

/// The undecoded elements of an array.
#[derive(Clone, Copy, Debug)]
struct Items<'a> {
    count: usize,
    rest: Cursor<'a>,
    version: Version,
}

impl<'a> ProduceView<'a> {
    /// Reads and validates the body of a request.
    ///
    /// # Errors
    /// As the derived codec: the body is too short, or a length or string is invalid. Versions below
    /// 3 are not supported.
    pub fn read(body: &'a [u8], version: i16) -> Result<Self, DecodeError> {
        let known = ProduceRequest::SCHEMA.version(version);
        let version = known.filter(|it| it.number >= RECORD_BATCHES).ok_or(
            DecodeError::UnsupportedVersion { message: ProduceRequest::SCHEMA.name, version },
        )?;
        let mut rest = Cursor { bytes: body };
        let transactional_id = rest.nullable_string(version)?;
        let acks = i16::from_be_bytes(rest.array()?);
        let timeout_ms = i32::from_be_bytes(rest.array()?);
        let topics = Items::read(&mut rest, version)?;
        let mut first_topic = None;
        for _ in 0..topics.count {
            let topic = rest.topic_head(version)?;
            rest.skip_partitions(&topic)?;
            first_topic.get_or_insert(topic);
        }
        rest.skip_tags(version)?;
        Ok(Self { transactional_id, acks, timeout_ms, topic_count: topics.count, first_topic })
    }

    /// The number of topics.
    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.topic_count
    }

    /// The topics, in the order of the request.
    #[inline]
    pub fn topics(&self) -> impl Iterator<Item = ProduceTopicView<'a>> + use<'a> {
        Topics { left: self.topic_count, next: self.first_topic }
    }
}

/// The topics that are left of a request.
struct Topics<'a> {
    left: usize,
    next: Option<ProduceTopicView<'a>>,
}

impl<'a> Iterator for Topics<'a> {
    type Item = ProduceTopicView<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let topic = self.next?;
        // The bytes after the last topic are not needed.
        if self.left > 0 {
            self.next = topic.following();
        }
        Some(topic)
    }
}

impl<'a> ProduceTopicView<'a> {
    /// The number of partitions.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partitions.count
    }

    /// The partitions, in the order of the request.
    #[inline]
    pub fn partitions(&self) -> impl Iterator<Item = ProducePartitionView<'a>> + use<'a> {
        Partitions(self.partitions)
    }

    fn following(self) -> Option<Self> {
        let Items { mut rest, version, .. } = self.partitions;
        rest.skip_partitions(&self).ok()?;
        rest.topic_head(version).ok()
    }
}

/// The partitions that are left of a topic.
struct Partitions<'a>(Items<'a>);

impl<'a> Iterator for Partitions<'a> {
    type Item = ProducePartitionView<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let Items { count, rest, version } = &mut self.0;
        *count = count.checked_sub(1)?;
        rest.partition(*version).ok()
    }
}

impl<'a> Items<'a> {
    #[inline]
    fn read(from: &mut Cursor<'a>, version: Version) -> Result<Self, DecodeError> {
        let count = from.length(version)?.ok_or(DecodeError::Null)?;
        // Every element takes at least one byte.
        if count > from.bytes.len() {
            let remaining = from.bytes.len();
            return Err(DecodeError::Truncated { needed: count, remaining });
        }
        Ok(Self { count, rest: *from, version })
    }
}

impl<'a> Cursor<'a> {
    /// Reads a topic up to its first partition.
    #[inline]
    fn topic_head(&mut self, version: Version) -> Result<ProduceTopicView<'a>, DecodeError> {
        let (name, id) = if version.number >= TOPIC_IDS {
            ("", Uuid::from_bytes(self.array()?))
        } else {
            (self.nullable_string(version)?.ok_or(DecodeError::Null)?, Uuid::default())
        };
        let partitions = Items::read(self, version)?;
        Ok(ProduceTopicView { name, id, partitions })
    }

    /// Skips the partitions of a topic and its end.
    #[inline]
    fn skip_partitions(&mut self, topic: &ProduceTopicView<'a>) -> Result<(), DecodeError> {
        let version = topic.partitions.version;
        for _ in 0..topic.partitions.count {
            self.partition(version)?;
        }
        self.skip_tags(version)
    }

    #[inline]
    fn partition(&mut self, version: Version) -> Result<ProducePartitionView<'a>, DecodeError> {
        let index = i32::from_be_bytes(self.array()?);
        let records = match self.length(version)? {
            Some(length) => Some(self.take(length)?),
            None => None,
        };
        self.skip_tags(version)?;
        Ok(ProducePartitionView { index, records })
    }
}

/// Encodes a request without copying its records.
///
/// # Errors
/// As [`crate::Message::encode`].
pub fn encode_request(
    request: &ProduceRequest,
    out: &mut Pieces,
    version: i16,
) -> Result<(), EncodeError> {
    wire::encode(request, out, version)
}

/// The position of a partition in an encoded response. The partition can be changed to an error
/// later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionPosition(usize);

impl PartitionPosition {
    /// Changes the partition to an error. `encoded` is the buffer with the response.
    pub fn fail(self, encoded: &mut [u8], error: ErrorCode) {
        // The partition index comes first, then the error code and the base offset.
        let at = self.0 + 4;
        encoded[at..at + 2].copy_from_slice(&error.code().to_be_bytes());
        encoded[at + 2..at + 10].copy_from_slice(&(-1_i64).to_be_bytes());
    }

    /// Sets the base offset, the append time and the log start offset, unless the partition has an error.
    pub fn place(self, encoded: &mut [u8], version: i16, fields: [i64; 3]) {
        let count = match version {
            ..2 => 1,
            2..5 => 2,
            5.. => 3,
        };
        let (error, rest) = encoded[self.0 + 4..].split_at_mut(2);
        for (bytes, field) in rest.as_chunks_mut().0.iter_mut().zip(&fields[..count]) {
            if error == [0, 0] {
                *bytes = field.to_be_bytes();
            }
        }
    }

    /// The same partition in a buffer that starts `offset` bytes later.
    #[must_use]
    pub fn moved_up(self, offset: usize) -> Self {
        Self(self.0 - offset)
    }
}

/// Writes the response, in the order of the request.
#[derive(Debug)]
pub struct ProduceWriter {
    version: Version,
}

impl ProduceWriter {
    /// Starts the response.
    ///
    /// # Errors
    /// The version does not exist, or there are too many topics.
    pub fn begin(
        out: &mut BytesMut,
        version: i16,
        topic_count: usize,
    ) -> Result<Self, EncodeError> {
        let version =
            ProduceRequest::SCHEMA.version(version).ok_or(EncodeError::UnsupportedVersion {
                message: ProduceRequest::SCHEMA.name,
                version,
            })?;
        let writer = Self { version };
        writer.length(out, topic_count)?;
        Ok(writer)
    }

    /// Starts a topic.
    ///
    /// # Errors
    /// The name is too long, or there are too many partitions.
    pub fn topic(
        &mut self,
        out: &mut BytesMut,
        topic: &ProduceTopicView<'_>,
    ) -> Result<(), EncodeError> {
        if self.version.number >= TOPIC_IDS {
            out.extend_from_slice(&topic.id.to_bytes());
        } else if self.version.flexible {
            self.length(out, topic.name.len())?;
            out.extend_from_slice(topic.name.as_bytes());
        } else {
            out.extend_from_slice(&(topic.name.len() as u16).to_be_bytes());
            out.extend_from_slice(topic.name.as_bytes());
        }
        self.length(out, topic.partition_count())
    }

    /// Nearly all lengths need one byte.
    #[inline]
    fn length(&self, out: &mut BytesMut, length: usize) -> Result<(), EncodeError> {
        match u8::try_from(length + 1) {
            Ok(byte @ ..0x80) if self.version.flexible => out.extend_from_slice(&[byte]),
            _ => wire::write_length(Some(length), out, self.version)?,
        }
        Ok(())
    }

    /// Adds a partition to the current topic.
    ///
    /// # Errors
    /// A string is too long.
    pub fn partition(
        &mut self,
        out: &mut BytesMut,
        response: &PartitionProduceResponse,
    ) -> Result<PartitionPosition, EncodeError> {
        let at = PartitionPosition(out.len());
        if self.version.flexible && has_no_error(response) {
            out.extend_from_slice(&without_error(response));
        } else {
            response.write(out, self.version)?;
        }
        Ok(at)
    }

    /// Ends the current topic.
    ///
    /// # Errors
    /// None at present.
    pub fn end_topic(&mut self, out: &mut BytesMut) -> Result<(), EncodeError> {
        self.no_tags(out);
        Ok(())
    }

    fn no_tags(&self, out: &mut BytesMut) {
        if self.version.flexible {
            out.extend_from_slice(&[0]);
        }
    }

    /// Ends the response, with the endpoints of other leaders and the delay of the client.
    ///
    /// # Errors
    /// A string is too long.
    pub fn finish(
        self,
        out: &mut BytesMut,
        endpoints: &Vec<NodeEndpoint>,
        throttle_time_ms: i32,
    ) -> Result<(), EncodeError> {
        out.extend_from_slice(&throttle_time_ms.to_be_bytes());
        if endpoints.is_empty() || self.version.number < ENDPOINTS {
            self.no_tags(out);
            return Ok(());
        }
        wire::write_tag_count(&[true], out);
        wire::write_tag(0, endpoints, out, self.version)
    }
}

#[inline]
fn has_no_error(response: &PartitionProduceResponse) -> bool {
    response.error_code == 0
        && response.record_errors.is_empty()
        && response.error_message.is_none()
        && response.current_leader == LeaderIdAndEpoch::default()
}

/// The partition in the flexible versions, without an error. Nearly all partitions are like this, so
/// they are not written field by field.
#[inline]
fn without_error(response: &PartitionProduceResponse) -> [u8; 33] {
    // The last three bytes stand for no record errors, no message and no tags.
    let mut bytes = [0; 33];
    bytes[..4].copy_from_slice(&response.index.to_be_bytes());
    bytes[6..14].copy_from_slice(&response.base_offset.to_be_bytes());
    bytes[14..22].copy_from_slice(&response.log_append_time_ms.to_be_bytes());
    bytes[22..30].copy_from_slice(&response.log_start_offset.to_be_bytes());
    bytes[30] = 1;
    bytes
}
