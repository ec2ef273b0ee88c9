//! The filters of views and the searches of the console, applied to batches. The input has a text and batches.
//! What a consumer gets equals a test of each record, and no damage is hidden.
#![no_main]

mod batches;
mod mutation;

use kalda_filter::{Ending, Filter, Shown, Tombstones, Word, words};
use kalda_inspect::LeaderSearch;
use kalda_model::Offset;
use kalda_records::compression::decompress;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, Compression, RecordIter, RecordView,
};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;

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

/// Whether this is a `key` term that the key fails.
fn excludes(word: &Word, key: &[u8]) -> bool {
    let Some(test) = word.text.trim_start_matches('-').strip_prefix("key") else { return false };
    let applies = match test.split_once('=') {
        Some(("^", prefix)) => key.starts_with(prefix.as_bytes()),
        Some((_, whole)) => key == whole.as_bytes(),
        None => true,
    };
    applies == word.text.starts_with('-')
}

/// What a consumer of the view must get.
fn expected(
    filter: &Filter,
    words: &[Word],
    tombstones: Tombstones,
    log: &[u8],
    log_start: Offset,
) -> Vec<String> {
    let has_tombstones = words.iter().any(|word| word.text == "else=tombstone");
    let reveals = |key: &[u8]| has_tombstones && !words.iter().any(|word| excludes(word, key));
    let mut texts = Vec::new();
    for batch in BatchIter::new(log).map_while(Result::ok) {
        each_record(&batch, |it| {
            if it.offset < log_start {
                return;
            }
            if filter.matches(it, tombstones) {
                texts.push(format!("{it:?}"));
            } else if it.key.is_some_and(reveals) {
                texts.push(format!("{:?}", RecordView::tombstone(it.offset, it.timestamp, it.key)));
            }
        });
    }
    texts
}

fn view(filter: Filter, text: &str, choice: u8, log: &[u8]) {
    // Before, within and after the batches of the samples.
    let log_start = Offset([0, 100, 101, 102, 106, 107, 109, 110][usize::from(choice >> 5)]);
    let filter = filter.starting_at(log_start);
    let tombstones = if choice & 4 == 0 { Tombstones::Tested } else { Tombstones::Passed };
    let ending = [Ending::Header, Ending::Marker, Ending::Nothing][usize::from(choice % 4 % 3)];
    let matching = expected(&filter, &words(text).unwrap(), tombstones, log, log_start);
    let mut all = Shown::default();
    let is_whole = filter.apply_to_all(log, tombstones, DECOMPRESSED_BYTES_MAX, &mut all).is_ok();
    let Ok(shown) = filter.apply(log, tombstones, DECOMPRESSED_BYTES_MAX, ending) else {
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

/// A filter shows a record if each of its terms does, and a `-` turns a term into its opposite.
fn terms(filter: &Filter, text: &str, log: &[u8]) {
    let shows =
        |filter: &Filter, record: &RecordView<'_>| filter.matches(record, Tombstones::Tested);
    let apart = text.split_whitespace().map(Filter::parse).collect::<Result<Vec<_>, _>>();
    if let Ok(apart) = apart {
        assert_eq!(
            texts(log, |it| shows(filter, it)),
            texts(log, |it| apart.iter().all(|term| shows(term, it)))
        );
    }
    if let (Ok(opposite), 1) = (Filter::parse(&format!("-{text}")), words(text).unwrap().len()) {
        assert_eq!(texts(log, |it| shows(filter, it)), texts(log, |it| !shows(&opposite, it)));
    }
}

/// A leader leaves out only intact batches, and only if it would leave out each of their records.
fn search(search: &LeaderSearch, log: &[u8]) {
    let reduced = search.reduce(log);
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
            assert_eq!(BatchView::new(&search.reduce(&alone.build().unwrap())).unwrap().count(), 0);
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
    if let Some(parsed) = (choice & 16 != 0).then(|| LeaderSearch::parse(&text)).flatten() {
        search(&parsed, &log);
    }
});
