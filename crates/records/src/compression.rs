//! The five compression codecs, in the formats of the Java client.
//!
//! Decompression always has an output limit, because a few kilobytes can expand to gigabytes.
//! `lz4_flex` has no levels: `compression.lz4.level` is accepted and has no effect.

use std::fmt;
use std::io::{self, Read, Write as _};

#[cfg(feature = "gzip")]
mod gzip;
pub(crate) mod lz4;
#[cfg(feature = "snappy")]
mod snappy;

/// A compression codec. Its id is stored in the batch attributes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy blocks in the framing of `snappy-java` ("xerial"). Raw blocks can be read too.
    Snappy,
    /// An LZ4 frame.
    Lz4,
    /// A Zstandard frame (KIP-110).
    Zstd,
}

impl Compression {
    /// All codecs.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec with this id.
    #[must_use]
    pub fn from_id(id: u8) -> Option<Self> {
        Self::ALL.get(usize::from(id)).copied()
    }

    /// The id in the batch attributes.
    #[must_use]
    pub fn id(self) -> u8 {
        self as u8
    }

    /// The name in `compression.type`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// The codec with this name. Topics use `uncompressed` where producers use `none`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        if name == "uncompressed" {
            return Some(Self::None);
        }
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// Whether this program was built with the codec. Each has a feature with its name.
    #[must_use]
    pub fn is_built_in(self) -> bool {
        match self {
            Self::None => true,
            Self::Gzip => cfg!(feature = "gzip"),
            Self::Snappy => cfg!(feature = "snappy"),
            Self::Lz4 => cfg!(feature = "lz4"),
            Self::Zstd => cfg!(feature = "zstd"),
        }
    }

    /// The error of a program that was built without the codec.
    #[must_use]
    pub fn absence(self) -> String {
        let name = self.name();
        format!(
            "this program was built without {name}: enable the feature `{name}` of kalda-client"
        )
    }

    /// The valid values of `compression.<codec>.level`; `None` for codecs without levels.
    #[must_use]
    pub fn levels(self) -> Option<std::ops::RangeInclusive<i32>> {
        match self {
            Self::None | Self::Snappy => None,
            Self::Gzip => Some(-1..=9),
            Self::Lz4 => Some(1..=17),
            Self::Zstd => Some(-131_072..=22),
        }
    }
}

/// The `compression.type` of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CompressionType {
    /// Keep the producer's codec (`producer`).
    #[default]
    Producer,
    /// Recompress batches with another codec.
    Codec {
        /// The codec.
        codec: Compression,
        /// Its level; `None` is the codec's default.
        level: Option<i32>,
    },
}

/// Why a payload could not be compressed or decompressed.
#[derive(Debug)]
pub enum CompressionError {
    /// The data is invalid.
    Corrupt(io::Error),
    /// The output exceeds the limit.
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
}

impl fmt::Display for CompressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt(error) => write!(f, "Failed to decompress record stream: {error}"),
            Self::TooLarge { limit } => {
                write!(f, "the decompressed records are larger than {limit} bytes")
            }
        }
    }
}

impl std::error::Error for CompressionError {}

/// Compresses `input` and appends it to `out`. Clamps `level` to [`Compression::levels`].
///
/// # Errors
/// The codec fails, or is not built in.
pub fn compress(
    codec: Compression,
    level: Option<i32>,
    input: &[u8],
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let mut compressor = Compressor::new(codec, level, std::mem::take(out))?;
    compressor.write(input)?;
    *out = compressor.finish()?;
    Ok(())
}

/// Compresses a payload piece by piece.
#[allow(clippy::large_enum_variant, reason = "there is one for a batch at a time")]
pub(crate) enum Compressor {
    None(Vec<u8>),
    #[cfg(feature = "gzip")]
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    #[cfg(feature = "snappy")]
    Snappy(Vec<u8>),
    #[cfg(feature = "lz4")]
    Lz4(lz4_flex::frame::FrameEncoder<Vec<u8>>),
    #[cfg(feature = "zstd")]
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
}

impl Compressor {
    /// Appends to `out`.
    #[cfg_attr(
        not(all(feature = "gzip", feature = "zstd")),
        allow(unused_variables, reason = "only these codecs have levels")
    )]
    pub(crate) fn new(codec: Compression, level: Option<i32>, out: Vec<u8>) -> io::Result<Self> {
        let level = level.zip(codec.levels());
        let level = level.map(|(level, range)| level.clamp(*range.start(), *range.end()));
        Ok(match codec {
            Compression::None => Self::None(out),
            #[cfg(feature = "gzip")]
            Compression::Gzip => {
                let level = level
                    .and_then(|level| u32::try_from(level).ok())
                    .map_or(flate2::Compression::default(), flate2::Compression::new);
                Self::Gzip(flate2::write::GzEncoder::new(out, level))
            }
            #[cfg(feature = "snappy")]
            Compression::Snappy => Self::Snappy(snappy::with_header(out)),
            #[cfg(feature = "lz4")]
            Compression::Lz4 => {
                // The format of the Java client: independent blocks of 64 KiB without checksums.
                let info = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                Self::Lz4(lz4_flex::frame::FrameEncoder::with_frame_info(info, out))
            }
            #[cfg(feature = "zstd")]
            Compression::Zstd => {
                let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
                Self::Zstd(zstd::stream::write::Encoder::new(out, level)?)
            }
            #[allow(unreachable_patterns, reason = "reachable without all features")]
            absent => return Err(io::Error::new(io::ErrorKind::Unsupported, absent.absence())),
        })
    }

    pub(crate) fn write(&mut self, input: &[u8]) -> io::Result<()> {
        match self {
            Self::None(out) => out.write_all(input),
            #[cfg(feature = "gzip")]
            Self::Gzip(encoder) => encoder.write_all(input),
            #[cfg(feature = "snappy")]
            Self::Snappy(out) => snappy::compress(input, out),
            #[cfg(feature = "lz4")]
            Self::Lz4(encoder) => encoder.write_all(input),
            #[cfg(feature = "zstd")]
            Self::Zstd(encoder) => encoder.write_all(input),
        }
    }

    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::None(out) => Ok(out),
            #[cfg(feature = "gzip")]
            Self::Gzip(encoder) => encoder.finish(),
            #[cfg(feature = "snappy")]
            Self::Snappy(out) => Ok(out),
            #[cfg(feature = "lz4")]
            Self::Lz4(mut encoder) => {
                // Otherwise the header of a small frame gets the size of its content, which old Java clients refuse.
                encoder.flush()?;
                encoder.finish().map_err(io::Error::other)
            }
            #[cfg(feature = "zstd")]
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

/// Decompresses a whole payload.
///
/// # Errors
/// The data is invalid, or the output exceeds `limit` bytes.
pub fn decompress(
    codec: Compression,
    payload: &[u8],
    limit: usize,
) -> Result<Vec<u8>, CompressionError> {
    let mut out = Vec::new();
    let mut reader = Decompressor::new(codec, payload, limit)?;
    let mut chunk = [0; 16 * 1024];
    loop {
        match reader.read(&mut chunk)? {
            0 => return Ok(out),
            read => out.extend_from_slice(&chunk[..read]),
        }
    }
}

/// Decompresses a payload piece by piece, in bounded memory.
pub struct Decompressor<'a> {
    reader: Box<dyn Read + 'a>,
    left: usize,
    limit: usize,
}

impl<'a> Decompressor<'a> {
    /// A decompressor for `payload` that returns at most `limit` bytes.
    ///
    /// # Errors
    /// The codec cannot read the beginning of the payload.
    pub fn new(
        codec: Compression,
        payload: &'a [u8],
        limit: usize,
    ) -> Result<Self, CompressionError> {
        let reader: Box<dyn Read + 'a> = match codec {
            Compression::None => Box::new(payload),
            #[cfg(feature = "gzip")]
            Compression::Gzip => Box::new(gzip::Reader::new(payload)),
            #[cfg(feature = "snappy")]
            Compression::Snappy => Box::new(snappy::Reader::new(payload)),
            #[cfg(feature = "lz4")]
            Compression::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(payload)),
            #[cfg(feature = "zstd")]
            Compression::Zstd => Box::new(
                zstd::stream::read::Decoder::with_buffer(payload)
                    .map_err(CompressionError::Corrupt)?,
            ),
            #[allow(unreachable_patterns, reason = "reachable without all features")]
            absent => {
                let error = io::Error::new(io::ErrorKind::Unsupported, absent.absence());
                return Err(CompressionError::Corrupt(error));
            }
        };
        Ok(Self { reader, left: limit, limit })
    }

    /// Reads some bytes; 0 at the end.
    ///
    /// # Errors
    /// The data is invalid, or the output exceeds the limit.
    pub fn read(&mut self, out: &mut [u8]) -> Result<usize, CompressionError> {
        loop {
            match self.reader.read(out) {
                Ok(read) if read > self.left => {
                    return Err(CompressionError::TooLarge { limit: self.limit });
                }
                Ok(read) => {
                    self.left -= read;
                    return Ok(read);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(CompressionError::Corrupt(error)),
            }
        }
    }
}

impl fmt::Debug for Decompressor<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").field("left", &self.left).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
