//! `--key`: prints the records of one key, without reading the whole topic.

use clap::Arg;
use kalda_client::Client;
use kalda_inspect::find::KeyReader;

use super::Printer;
use crate::commands::args::option;
use crate::failure::{Failure, Outcome};
use crate::offset_range::{OffsetRange, Selection};
use crate::options::Parsed;

/// For keys that are not text.
pub(crate) fn key_hex() -> Arg {
    option("key-hex", "DIGITS", "Like --key, with the bytes in hexadecimal digits.")
}

/// The bytes of `--key` or `--key-hex`.
pub(crate) fn key_of(parsed: &Parsed) -> Outcome<Option<Vec<u8>>> {
    let Some(digits) = parsed.value("key-hex")? else {
        return Ok(parsed.value("key")?.map(Vec::from));
    };
    if parsed.has("key") {
        return Err(Failure::usage("give --key or --key-hex, not both"));
    }
    let invalid = |_| Failure::usage(format!("--key-hex {digits} needs two digits for each byte"));
    hex::decode(digits).map(Some).map_err(invalid)
}

/// The number of `--last`.
pub(crate) fn last_of(parsed: &Parsed) -> Outcome<Option<usize>> {
    match parsed.number::<usize>("last")? {
        Some(_) if key_of(parsed)?.is_none() => Err(Failure::usage("--last needs --key")),
        Some(0) => Err(Failure::usage("--last needs a number of at least 1")),
        count => Ok(count),
    }
}

pub(super) async fn read(
    client: &Client,
    selection: &Selection,
    (key, last): (&[u8], Option<usize>),
    printer: &mut Printer,
) -> Outcome {
    let (consumer, ranges) = OffsetRange::open(client, selection).await?.into_parts();
    let mut reader = KeyReader::new(&client.admin(), consumer, &selection.topic, key).await?;
    if let Some(count) = last {
        return printer.print(&reader.last(ranges, count, usize::MAX).await?).await;
    }
    reader.assign(ranges)?;
    while printer.left != Some(0)
        && let Some(records) = reader.next().await?
    {
        printer.print(&records).await?;
    }
    Ok(())
}
