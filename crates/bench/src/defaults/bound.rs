//! What the disks allow a program that only writes and syncs, in the sizes that the load of the part `defaults` brings.

use std::path::Path;
use std::process::Command;

use super::device::Device;
use super::limited::{BYTES_PER_S, KINDS};
use crate::report::{Part, Row};
use crate::{Bench, Outcome};

const APPEND: &str = "--name=segment --size=2g --create_on_open=1";
const OVERWRITE: &str = "--name=journal --size=8m --overwrite=1";
/// A request of one producer at 10,000 records/s.
const GROUP_BYTES: u32 = 28 << 10;

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(
        "fio syncs after each write. Two Java producers have 160 KB in flight for each of up to 64 partitions, \
         100 KB for each of 100, and at most one batch of 16 KB for each of 1,000. A sync covers about half of \
         that, while the rest waits for the next. What goes through a journal is written twice, and counts once.",
    );
    let local = tempfile::tempdir()?;
    on_disk(part, "local disk", local.path(), Unit { name: "MB/s", bytes_per_s: 1e6 })?;
    for kind in if bench.scale.is_quick { &KINDS[..1] } else { &KINDS } {
        let unit = Unit { name: "rate ÷ the disk's limit", bytes_per_s: BYTES_PER_S as f64 };
        on_disk(part, &kind.to_string(), &Device::create(*kind)?.path, unit)?;
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Unit {
    name: &'static str,
    bytes_per_s: f64,
}

fn on_disk(part: &mut Part, disk: &str, directory: &Path, unit: Unit) -> Outcome<()> {
    let one = |value: f64| vec![("fio", [value].into_iter().collect())];
    let seconds =
        f64::from(GROUP_BYTES) / fio(directory, &format!("{OVERWRITE} --bs={GROUP_BYTES}"))?;
    part.row(Row::cost(format!("{disk}: ms for a small group of a journal"), one(seconds * 1e3)));
    let mut row = |name: &str, bytes_per_s: f64| {
        part.row(Row::rate(
            format!("{disk}, {name}: {}", unit.name),
            one(bytes_per_s / unit.bytes_per_s),
        ));
    };
    for group_kib in [80, 1024] {
        // The weights make both jobs write the same number of bytes: "flow" in `man fio`.
        let journal = format!("{OVERWRITE} --bs={group_kib}k --flow=16");
        let segment = format!("{APPEND} --bs={}k --flow=4", 4 * group_kib);
        let both = fio(directory, &format!("--flow_sleep=100 {journal} {segment}"))?;
        row(&format!("journal and segment, {group_kib} KiB a group"), both / 2.0);
    }
    for (segments, kb) in [(1, 80), (16, 80), (100, 16), (100, 50), (100, 100)] {
        let rate = fio(directory, &format!("{APPEND} --bs={kb}000 --numjobs={segments}"))?;
        row(&format!("segments: {segments}, {kb} KB a sync"), rate);
    }
    Ok(())
}

/// The bytes per second of jobs that sync after each write.
fn fio(directory: &Path, options: &str) -> Outcome<f64> {
    const JOB: &str = "--rw=write --fdatasync=1 --fallocate=none --thread --ramp_time=1 \
                           --runtime=3 --time_based --unlink=1 --group_reporting --minimal";
    /// The position of `write_bandwidth_kb`: "Terse output" in `man fio`.
    const FIELD: usize = 47;
    let mut command = Command::new("fio");
    command.args(JOB.split(' ').chain(options.split(' '))).current_dir(directory);
    let output = command.output().map_err(|error| format!("fio: {error}"))?;
    if !output.status.success() {
        return Err(format!("fio: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    let line = String::from_utf8(output.stdout)?;
    Ok(line.split(';').nth(FIELD).ok_or("fio has printed no rate")?.parse::<f64>()? * 1024.0)
}
