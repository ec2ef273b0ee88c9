//! The files of a journal, and their replay into a log. The first byte of each part of the input says what the part
//! adds. A log gets only intact batches that the files have, in order.
#![no_main]

mod batches;
mod mutation;

use std::path::Path;
use std::sync::Arc;

use kalda_env::{Disk, SeededRng};
use kalda_model::{Offset, Uuid, WallMs};
use kalda_records::{BatchIter, crc32c};
use kalda_storage::fault_disk::FaultDisk;
use kalda_storage::journal::Found;
use kalda_storage::journal::contents::Contents;
use kalda_storage::{Copies, Journal, JournalParts, Log, OpenOptions, ReadOptions, Replay};

const BLOCK: usize = 4096;
const SALT: [u8; 8] = *b"the salt";
const TOPIC: Uuid = Uuid(7);
/// The fields of an entry before the length of its batches.
const FIELDS_LEN: usize = 45;
const PARTS_MAX: usize = 32;

mutation::start_from!(samples);

fn samples() -> Vec<Vec<u8>> {
    let start = |part: u8, kind: u8, offset: i64| {
        [&[part, kind][..], &TOPIC.to_bytes(), &[0; 4], &offset.to_be_bytes()].concat()
    };
    let records = |after: i64, end: i64, batch: &[u8]| {
        [&start(2, 1, after)[..], &[0; 4], &end.to_be_bytes(), &[0; 4], batch].concat()
    };
    let group = |sequence: u64| [&[1][..], &sequence.to_be_bytes()].concat();
    let [first, second, marker] = batches::samples(0);
    let whole = [records(0, 3, &first), records(3, 6, &second), group(4), records(6, 7, &marker)];
    let whole = [&whole[..], &[group(5)]].concat();
    let cut = [&whole[..], &[vec![0], start(3, 2, 6), group(6), vec![4, 32, 30, 1]]].concat();
    let open_ended = [records(3, i64::MAX, &second), group(0)];
    let samples = [(0, &whole[..]), (1, &whole), (1, &cut), (1, &open_ended)];
    samples.map(|(choice, parts)| mutation::join(choice, parts)).into()
}

fn with_header(version: u8) -> Vec<u8> {
    let mut file = [&b"KaldaJnl"[..], &[0, 0, 0, version], &SALT].concat();
    file.extend(crc32c(&file).to_be_bytes());
    file.resize(BLOCK, 0);
    file
}

fn files(parts: &[&[u8]]) -> Vec<Vec<u8>> {
    let (mut files, mut entries) = (vec![with_header(1)], Vec::new());
    for (kind, rest) in parts.iter().take(PARTS_MAX).filter_map(|part| part.split_first()) {
        let file = files.last_mut().expect("there is a first one");
        match (kind % 6, rest) {
            (0, _) => files.push(with_header(rest.first().copied().unwrap_or(1))),
            (1, _) => {
                let sequence = rest.first_chunk::<8>().unwrap_or(&[0; 8]);
                let len = (entries.len() as u32).to_be_bytes();
                let group = [&SALT[..], sequence, &len, &std::mem::take(&mut entries)].concat();
                file.extend(crc32c(&group).to_be_bytes().into_iter().chain(group));
                file.resize(file.len().next_multiple_of(BLOCK), 0);
            }
            (2, _) if rest.len() > FIELDS_LEN => {
                let batch = batches::repair(&rest[FIELDS_LEN..]);
                let len = (batch.len() as u32).to_be_bytes();
                entries.extend([&rest[..FIELDS_LEN], &len, &batch].concat());
            }
            (4, [high, low, bits @ ..]) => {
                let damaged = file.iter_mut().skip(u16::from_be_bytes([*high, *low]).into());
                damaged.zip(bits).for_each(|(byte, bits)| *byte ^= bits);
            }
            (5, [high, low, ..]) => file.truncate(u16::from_be_bytes([*high, *low]).into()),
            _ => entries.extend_from_slice(rest),
        }
    }
    files
}

fn open_log(disk: &Arc<dyn Disk>, found: &Found) -> Option<Log> {
    let options = OpenOptions {
        clean_shutdown: false,
        recovery_point: Offset::ZERO,
        log_start: Offset::ZERO,
        now_ms: WallMs(0),
        is_synced: false,
    };
    let replay = Replay { found, topic_id: Some(TOPIC), partition: 0, copies: Copies::None };
    Some(Log::open_and_replay(disk, "/data/t-0".as_ref(), Arc::default(), options, replay).ok()?.0)
}

/// Reads all batches of the log, and checks that each is in one of the `sources`.
fn check_log(log: &Log, sources: &[&[u8]]) {
    let options = ReadOptions { max_bytes: 1, upper: log.log_end_offset(), min_one_batch: true };
    let mut next = Offset::ZERO;
    while next < log.log_end_offset() {
        let slice = log.read(next, options).expect("the log can be read").expect("it has more");
        let bytes = slice.read_bytes().expect("the disk works");
        let batch = BatchIter::new(&bytes).next().expect("there is one").expect("it is whole");
        assert!(batch.is_intact() && batch.base_offset() >= next && batch.next_offset() > next);
        assert!(sources.iter().any(|it| it.windows(batch.size()).any(|it| it == batch.bytes())));
        next = batch.next_offset();
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((choice, rest)) = input.split_first() else { return };
    let files = files(&mutation::split(rest));
    let disk: Arc<dyn Disk> = Arc::new(FaultDisk::default());
    let id = Some(TOPIC);
    let mut log = Log::create(&disk, "/data/t-0".as_ref(), Arc::default(), id, WallMs(0)).unwrap();
    let [own, ..] = batches::samples(0);
    if choice % 2 == 1 {
        log.append_as_follower(&own, WallMs(0)).unwrap();
    }
    drop(log);
    for (number, file) in files.iter().enumerate() {
        disk.replace(Path::new(&format!("/data/kalda-journal-{number}")), file).unwrap();
    }
    let Ok((_journal, found)) = Journal::open(JournalParts {
        disk: Arc::clone(&disk),
        rng: Arc::new(SeededRng::new(1)),
        dir: "/data".into(),
        bytes_max: 0,
    }) else {
        return;
    };
    let contents = Contents::read(files.iter().cloned().map(Ok::<_, ()>)).unwrap();
    for stored in found.logs().flat_map(|key| contents.of(key)) {
        assert!(stored.bytes.start > BLOCK && stored.bytes.end <= files[stored.file].len());
    }
    let pieces = contents.of((TOPIC, 0)).iter().map(|it| &files[it.file][it.bytes.clone()]);
    let sources = Vec::from_iter(pieces.chain([&own[..]]));
    let end = {
        let log = open_log(&disk, &found).expect("no journal keeps a log from opening");
        check_log(&log, &sources);
        log.log_end_offset()
    };
    let again = open_log(&disk, &found).expect("the log opens again");
    assert!(again.log_end_offset() >= end, "a second start loses records");
});
