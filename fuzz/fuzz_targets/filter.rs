//! The filters of views and the searches of the console, applied to batches. The input has a text and batches.
//! What a consumer gets equals a test of each record, and no damage is hidden.
#![no_main]

mod batches;
mod mutation;

use std::sync::Arc;

use kalda_filter::{Ending, Filter, Shown, Word, words};
use kalda_inspect::LeaderSearch;
use kalda_model::Offset;
use kalda_records::compression::decompress;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, Compression, RecordIter, RecordView,
};
use kalda_schemas::{Absence, Catalog, Format, Schema, SchemaId, Side};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// Every id is an Avro string, so no view waits.
struct Strings;

impl Catalog for Strings {
    fn find(&self, _: SchemaId, _: Side) -> Result<Arc<Schema>, Absence> {
        Ok(Schema::parse(Format::Avro, "\"string\"", &[]).unwrap().into())
    }
}

mutation::start_from!(samples);

fn samples() -> Vec<Vec<u8>> {
    let texts = [
        "key^=eu- -key=eu-2",
        "\"header:h=a 1\" time>=6 time<2030-01-31T12:00:00Z",
        "$.n>=12.5e1",
        "$.a[*]['b']~\"x\" $.a[0]!=null",
        "-$.*=[1,{\"b\":2}]",
        "key:EU value:x -header:h=b",
        "else=tombstone time>=7 -key=us",
    ];
    let batches = batches::samples(100);
    let sample = |(choice, text): (u8, &str)| {
        mutation::join(
            choice,
            &[text.as_bytes(), &batches[0], &batches[2], &batches::samples(107)[0]],
        )
    };
    (0..).zip(texts).map(sample).collect()
}

/// Calls `each` with the records of a batch, unless it is a marker. Returns whether all could be read.
fn each_record(batch: &BatchView<'_>, mut each: impl FnMut(&RecordView<'_>)) -> bool {
    let payload = match batch.compression() {
        _ if batch.is_control() || batch.count() == 0 => return true,
        Some(Compression::None) => Some(batch.payload().to_vec()),
        codec => codec.and_then(|it| decompress(it, batch.payload(), DECOMPRESSED_BYTES_MAX).ok()),
    };
    payload.is_some_and(|payload| {
        RecordIter::new(&payload, &batch.header()).all(|record| record.map(|it| each(&it)).is_ok())
    })
}

/// The records that pass a test, with all their fields.
fn texts(batches: &[u8], passes: impl Fn(&RecordView<'_>) -> bool) -> Vec<String> {
    let mut texts = Vec::new();
    for batch in BatchIter::new(batches).map_while(Result::ok) {
        each_record(&batch, |it| texts.extend(passes(it).then(|| format!("{it:?}"))));
    }
    texts
}

/// The terms of a filter, or `None` if one has several words.
fn apart(words: &[Word]) -> Option<Vec<(&str, Filter)>> {
    let alone = |word: &Word| {
        let (bare, quoted) = word.text.split_at(word.quoted_at.unwrap_or(0));
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
        let end = if word.quoted_at.is_some() {
            format!("\"{}\"", escaped(quoted))
        } else {
            quoted.to_owned()
        };
        Filter::parse(&format!("\"{}\"{end}", escaped(bare))).ok()
    };
    let terms = words.iter().filter(|word| word.text != "else=tombstone");
    terms.map(|word| Some((word.text.as_str(), alone(word)?))).collect()
}

fn shows(filter: &Filter, record: &RecordView<'_>) -> bool {
    filter.matches(record, &Strings).unwrap()
}

/// What a consumer of the view must get.
fn expected(words: &[Word], log: &[u8], log_start: Offset) -> Option<Vec<String>> {
    let (has_tombstones, terms) =
        (words.iter().any(|word| word.text == "else=tombstone"), apart(words)?);
    let of_key = terms.iter().filter(|(text, _)| text.trim_start_matches('-').starts_with("key"));
    let mut texts = Vec::new();
    for batch in BatchIter::new(log).map_while(Result::ok) {
        each_record(&batch, |it| {
            if it.offset < log_start {
                return;
            }
            if terms.iter().all(|(_, term)| shows(term, it)) {
                texts.push(format!("{it:?}"));
            } else if has_tombstones
                && it.key.is_some()
                && of_key.clone().all(|(_, term)| shows(term, it))
            {
                texts.push(format!("{:?}", RecordView::tombstone(it.offset, it.timestamp, it.key)));
            }
        });
    }
    Some(texts)
}

fn view(filter: Filter, text: &str, choice: u8, log: &[u8]) {
    // Before, within and after the batches of the samples.
    let log_start = Offset([0, 100, 101, 102, 106, 107, 109, 110][usize::from(choice >> 5)]);
    let filter = filter.starting_at(log_start);
    let ending = [Ending::Header, Ending::Marker, Ending::Nothing][usize::from(choice % 4 % 3)];
    let Some(matching) = expected(&words(text).unwrap(), log, log_start) else { return };
    let mut all = Shown::default();
    let is_whole = filter.apply_to_all(log, &Strings, DECOMPRESSED_BYTES_MAX, &mut all).is_ok();
    let Ok(shown) = filter.apply(log, &Strings, DECOMPRESSED_BYTES_MAX, ending) else {
        return assert!(!is_whole);
    };
    assert!(BatchIter::new(&shown.batches).all(|batch| batch.is_ok_and(|it| it.is_intact())));
    let got = texts(&shown.batches, |_| true);
    assert!(matching.starts_with(&got), "{got:?} {matching:?}");
    assert_eq!(shown.offsets.len(), got.len());
    if is_whole {
        assert_eq!((&got, &texts(&all.batches, |_| true)), (&matching, &matching));
        let last = BatchIter::new(&shown.batches).last().map(|it| it.unwrap().next_offset());
        assert!(ending == Ending::Nothing || last == shown.read_end, "the consumer does not go on");
    }
}

/// No record matches both a term and its negation.
fn terms(filter: &Filter, text: &str, log: &[u8]) {
    if let (Ok(opposite), 1) = (Filter::parse(&format!("-{text}")), words(text).unwrap().len()) {
        assert!(texts(log, |it| shows(filter, it) && shows(&opposite, it)).is_empty());
    }
}

/// A leader leaves out only intact batches, and only if it would leave out each of their records.
fn search(search: &LeaderSearch, log: &[u8]) {
    let reduced = search.reduce(log, DECOMPRESSED_BYTES_MAX);
    let whole = |bytes| Vec::from_iter(BatchIter::new(bytes).map_while(Result::ok));
    assert_eq!(whole(log).len(), whole(&reduced).len());
    for (batch, sent) in whole(log).iter().zip(whole(&reduced)) {
        if sent.bytes() == batch.bytes() {
            continue;
        }
        assert!(batch.is_intact() && !batch.is_control() && sent.is_intact());
        assert_eq!((sent.count(), sent.next_offset()), (0, batch.next_offset()));
        each_record(batch, |record| {
            let base_offset = record.offset;
            let mut alone = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
            alone.append_record(record);
            assert_eq!(
                BatchView::new(&search.reduce(&alone.build().unwrap(), DECOMPRESSED_BYTES_MAX))
                    .unwrap()
                    .count(),
                0
            );
        });
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    let [text, plain @ ..] = &mutation::split(rest)[..] else { return };
    let text = String::from_utf8_lossy(text);
    let log = match choice & 8 {
        0 => plain.iter().flat_map(|it| batches::repair(it)).collect(),
        _ => plain.concat(),
    };
    if let Ok(filter) = Filter::parse(&text) {
        terms(&filter, &text, &log);
        view(filter, &text, *choice, &log);
    }
    // A search compiles regular expressions, which takes much longer than all the rest.
    if let Some(parsed) =
        (choice & 16 != 0).then(|| LeaderSearch::parse(&LeaderSearch::request(&text))).flatten()
    {
        search(&parsed, &log);
    }
});
