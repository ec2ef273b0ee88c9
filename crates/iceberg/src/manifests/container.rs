//! Avro's container files, with JSON values as their records.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/#object-container-files>

use std::collections::BTreeMap;
use std::io::Read;

use kalda_schemas::{Format, Schema, Style, varint};
use serde::Serialize;
use serde::de::DeserializeOwned;

const MAGIC: &[u8] = b"Obj\x01";
/// It follows each block. Only a reader that splits a file needs it to be random.
const SYNC: &[u8; 16] = b"\x8bkalda\xf1\x07block\xc3\x9e\x1a";
/// Other programs write blocks of some kilobytes.
const BLOCK_BYTES_MAX: usize = 16 << 20;

/// A file with one record in each block.
pub(super) fn write(
    schema: &str,
    header: &[(&str, String)],
    records: &[impl Serialize],
) -> Result<Vec<u8>, String> {
    let (parsed, mut out) = (Schema::parse(Format::Avro, schema, &[])?, MAGIC.to_vec());
    let own = [("avro.schema", schema.to_owned()), ("avro.codec", "null".to_owned())];
    put_long(&mut out, own.len() + header.len());
    for (name, value) in own.iter().chain(header) {
        put_sized(&mut out, name.as_bytes());
        put_sized(&mut out, value.as_bytes());
    }
    put_long(&mut out, 0);
    out.extend(SYNC);
    for record in records {
        let (json, mut block) =
            (serde_json::to_string(record).map_err(|it| it.to_string())?, Vec::new());
        parsed.encode(&json, Style::Readable, &mut block)?;
        put_long(&mut out, 1);
        put_sized(&mut out, &block);
        out.extend(SYNC);
    }
    Ok(out)
}

pub(super) fn read<T: DeserializeOwned>(file: &[u8]) -> Result<Vec<T>, String> {
    let cut = || "it is no whole Avro file".to_owned();
    let mut rest = file.strip_prefix(MAGIC).ok_or_else(cut)?;
    let header = header(&mut rest).ok_or_else(cut)?;
    let sync = rest.split_off(..SYNC.len()).ok_or_else(cut)?;
    let text = |name: &str| {
        String::from_utf8_lossy(header.get(name.as_bytes()).copied().unwrap_or_default())
    };
    // A block is encoded as an array is.
    let array = format!(r#"{{"type":"array","items":{}}}"#, text("avro.schema"));
    let (schema, mut all) = (Schema::parse(Format::Avro, &array, &[])?, Vec::new());
    while !rest.is_empty() {
        let (count, block) = long(&mut rest).zip(sized(&mut rest)).ok_or_else(cut)?;
        rest = rest.strip_prefix(sync).ok_or_else(cut)?;
        let mut data = Vec::new();
        put_long(&mut data, count.try_into().map_err(|_| cut())?);
        inflate(&text("avro.codec"), block, &mut data).map_err(|it| it.to_string())?;
        data.extend((count > 0).then_some(0));
        let json = schema.decode(None, &data, Style::Readable)?;
        all.extend(serde_json::from_str::<Vec<T>>(&json).map_err(|it| it.to_string())?);
    }
    Ok(all)
}

fn header<'a>(rest: &mut &'a [u8]) -> Option<BTreeMap<&'a [u8], &'a [u8]>> {
    let mut all = BTreeMap::new();
    loop {
        let count = long(rest)?;
        if count == 0 {
            return Some(all);
        } else if count < 0 {
            long(rest)?;
        }
        for _ in 0..count.unsigned_abs() {
            all.insert(sized(rest)?, sized(rest)?);
        }
    }
}

/// A larger block is cut, and then does not decode.
fn inflate(codec: &str, block: &[u8], out: &mut Vec<u8>) -> std::io::Result<()> {
    let mut all =
        |reader: &mut dyn Read| reader.take(BLOCK_BYTES_MAX as u64).read_to_end(out).map(drop);
    // A checksum follows the data of Snappy.
    let snappy = &block[..block.len().saturating_sub(4)];
    match codec {
        "" | "null" => all(&mut &*block),
        "deflate" => all(&mut flate2::read::DeflateDecoder::new(block)),
        "zstandard" => all(&mut zstd::Decoder::new(block)?),
        "snappy" if snap::raw::decompress_len(snappy)? <= BLOCK_BYTES_MAX => {
            all(&mut &snap::raw::Decoder::new().decompress_vec(snappy)?[..])
        }
        _ => Err(std::io::Error::other(format!(
            "Kalda cannot read its block in the codec {codec:.20}"
        ))),
    }
}

fn long(rest: &mut &[u8]) -> Option<i64> {
    varint::read(rest).map(varint::from_zigzag)
}

fn sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size: usize = long(rest)?.try_into().ok()?;
    rest.split_off(..size)
}

fn put_long(out: &mut Vec<u8>, value: usize) {
    varint::write(varint::to_zigzag(value as i64), out);
}

fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    put_long(out, bytes.len());
    out.extend_from_slice(bytes);
}
