//! The table of verdicts.

use kalda_model::Uuid;
use kalda_storage::Quarantined;

use super::*;

/// One difference from a whole replica with the offsets 0 to 99, one of several, after a clean shutdown.
#[derive(Clone, Copy, Debug)]
enum Sign {
    Alone,
    Relaxed,
    Unaccounted,
    History(DirectoryHistory),
    Run(LastRun),
    DamagedJournal,
    HighWatermark(i64),
    SyncedUpTo(i64),
    QuarantinedEnd,
    DamagedAt(i64),
    DisplacedFrom(i64),
    Stored,
    CanStepBack,
    GapFrom(i64),
    NoLastSegment,
    NoProducers,
}

fn verdict_on(signs: &[Sign]) -> Verdict {
    let (whole, mut report) = (RecoveryReport::default(), RecoveryReport::default());
    let log_end = Offset(100);
    let mut evidence = Evidence {
        directory: DirectoryEvidence {
            history: DirectoryHistory::Current,
            last_run: LastRun::Closed,
            has_damaged_journal: false,
        },
        report: &whole,
        log_end,
        high_watermark: log_end,
        displaced: None,
        is_relaxed: false,
        is_alone: false,
        uses_store: false,
        can_step_back: false,
        was_unaccounted: false,
    };
    for sign in signs.iter().copied() {
        match sign {
            Sign::Alone => evidence.is_alone = true,
            Sign::Relaxed => evidence.is_relaxed = true,
            Sign::Unaccounted => evidence.was_unaccounted = true,
            Sign::History(history) => evidence.directory.history = history,
            Sign::Run(run) => evidence.directory.last_run = run,
            Sign::DamagedJournal => evidence.directory.has_damaged_journal = true,
            Sign::HighWatermark(offset) => evidence.high_watermark = Offset(offset),
            Sign::SyncedUpTo(end) => report.missing = Some((log_end, Offset(end))),
            Sign::QuarantinedEnd => report.quarantined.push(Quarantined {
                path: "0.log".into(),
                moved_to: "0.log.100.quarantine".into(),
                position: 1000,
                bytes: 70,
                from_offset: log_end,
                reason: "wrong checksum".to_owned(),
            }),
            Sign::DamagedAt(offset) => report.damaged.push(Offset(offset)),
            Sign::Stored => evidence.uses_store = true,
            Sign::CanStepBack => evidence.can_step_back = true,
            Sign::GapFrom(first) => report.gaps.push(Offset(first)..Offset(first + 10)),
            Sign::NoLastSegment => report.lacks_last_segment = true,
            Sign::NoProducers => report.lacks_producers = true,
            Sign::DisplacedFrom(first) => evidence.displaced = Some(Offset(first)..log_end),
        }
    }
    judge(&Evidence { report: &report, ..evidence })
}

#[test]
fn each_evidence_has_its_verdict() {
    use DirectoryHistory::{Doubted, OldCopy, Returned};
    use LastRun::{Crashed, Killed, Rebooted};
    use Sign::*;
    const OUTDATED: bool = true;
    const CURRENT: bool = false;
    let lack = |cause, first, end: Option<i64>| {
        vec![Lack { cause, first: Offset(first), end: end.map(Offset) }]
    };
    #[rustfmt::skip]
    let table: &[(&[Sign], Doubt, bool, Vec<Lack>)] = &[
        (&[],                                         Doubt::None,   CURRENT,  vec![]),
        (&[Run(Rebooted)],                            Doubt::None,   CURRENT,  vec![]),
        (&[History(Returned)],                        Doubt::None,   CURRENT,  vec![]),
        // The first registration has left the ISR for these.
        (&[History(OldCopy)],                         Doubt::None,   OUTDATED, vec![]),
        (&[History(Doubted)],                         Doubt::None,   OUTDATED, vec![]),
        (&[History(OldCopy), Alone],                  Doubt::None,   CURRENT,  lack(Cause::OldCopy, 100, None)),
        (&[Unaccounted],                              Doubt::None,   OUTDATED, vec![]),
        // One checkpoint alone may be damaged.
        (&[HighWatermark(120)],                       Doubt::None,   OUTDATED, vec![]),
        (&[SyncedUpTo(120)],                          Doubt::Broker, OUTDATED, lack(Cause::Shortened, 100, Some(120))),
        (&[SyncedUpTo(120), Alone],                   Doubt::Broker, CURRENT,  lack(Cause::Shortened, 100, Some(120))),
        (&[QuarantinedEnd],                           Doubt::Broker, OUTDATED, lack(Cause::Quarantined, 100, None)),
        (&[QuarantinedEnd, SyncedUpTo(120)],          Doubt::Broker, OUTDATED, lack(Cause::Quarantined, 100, Some(120))),
        (&[DamagedJournal],                           Doubt::Broker, CURRENT,  lack(Cause::Journal, 100, None)),
        (&[DamagedAt(50)],                            Doubt::None,   CURRENT,  vec![]),
        (&[DamagedAt(50), HighWatermark(50)],         Doubt::Broker, OUTDATED, vec![]),
        (&[DisplacedFrom(90)],                        Doubt::None,   CURRENT,  vec![]),
        (&[DisplacedFrom(90), Alone],                 Doubt::None,   CURRENT,  lack(Cause::Displaced, 90, Some(100))),
        (&[CanStepBack],                              Doubt::None,   CURRENT,  vec![]),
        (&[GapFrom(20), CanStepBack],              Doubt::Partition, CURRENT,  lack(Cause::Gap, 20, Some(30))),
        (&[GapFrom(20)],                              Doubt::None,   CURRENT,  lack(Cause::Gap, 20, Some(30))),
        (&[GapFrom(20), Alone, Stored],               Doubt::None,   CURRENT,  lack(Cause::Gap, 20, Some(30))),
        (&[GapFrom(20), Alone],                       Doubt::None,   CURRENT,  lack(Cause::FinalGap, 20, Some(30))),
        (&[NoLastSegment],                            Doubt::Broker, OUTDATED, lack(Cause::Shortened, 100, None)),
        (&[NoProducers, Stored, CanStepBack],      Doubt::Partition, CURRENT,  vec![]),
        (&[NoProducers, Stored, Alone],               Doubt::None,   CURRENT,  vec![]),
        (&[Relaxed],                                  Doubt::None,   CURRENT,  vec![]),
        (&[Relaxed, Run(Killed), Alone],              Doubt::None,   CURRENT,  vec![]),
        (&[Relaxed, Run(Crashed), Alone],             Doubt::Topic,  CURRENT,  vec![]),
        (&[Relaxed, Run(Rebooted)],                   Doubt::Topic,  CURRENT,  vec![]),
        (&[Relaxed, Run(Rebooted), Alone],            Doubt::Topic,  CURRENT,  lack(Cause::PageCache, 100, None)),
        (&[Relaxed, Run(Crashed), HighWatermark(120)], Doubt::Topic, OUTDATED, lack(Cause::PageCache, 100, Some(120))),
    ];
    for (signs, doubt, is_outdated, lacks) in table.iter().cloned() {
        assert_eq!(verdict_on(signs), Verdict { doubt, is_outdated, lacks }, "{signs:?}");
    }
}

#[test]
fn the_widest_doubt_decides_the_registration() {
    let (one, other, mut doubts) = (Uuid(1), Uuid(2), Doubts::default());
    doubts.add(one, 0, Doubt::None);
    assert!(doubts.is_empty());
    [(one, 2), (one, 5), (other, 0)]
        .into_iter()
        .for_each(|it| doubts.add(it.0, it.1, Doubt::Partition));
    doubts.add(other, 1, Doubt::Topic);
    assert_eq!(doubts.by_topic(), [(one, vec![2, 5]), (other, vec![])].into());
    doubts.add(one, 0, Doubt::Broker);
    assert!(doubts.by_topic().is_empty() && !doubts.is_empty());
}
