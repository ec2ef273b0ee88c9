//! The record, the lines of the log and the search for trouble, from events and times.

use kalda_model::WallMs;

use super::lines::{Lines, OF_KIND_MAX, OF_OWNER_MAX};
use super::recent::{ROWS_MAX, Recent, Report};
use super::trouble::{self, LEFT, REJOINED};
use super::{Actor, Event, Kind, Rebalance, Subject};

fn group(id: &str) -> Subject {
    Subject::Group(id.to_owned())
}

fn removal(id: &str, user: &str, client_id: &str) -> Event {
    let event = Event::new(Kind::MemberRemoved, group(id), "poll-timeout", "was slow");
    event.by(Actor::new(user, client_id, "/10.0.0.1")).advising("Poll more often.")
}

fn rebalance(cause: &str) -> Event {
    let rebalance =
        Some(Rebalance { duration_ms: 3_040, moved: Some(2), members: 1, generation: 7 });
    let event = Event::new(Kind::Rebalance, group("g"), cause, cause);
    Event { rebalance, ..event.by(Actor::new("ann", "c", "10.0.0.1")) }
}

fn report(recent: &Recent, subject: Option<&Subject>) -> Report {
    recent.report(subject, |_| true, WallMs(0))
}

/// The texts of the trouble at `now_s`, after events at these seconds.
fn trouble_at(now_s: i64, events: impl IntoIterator<Item = (i64, Event)>) -> Vec<String> {
    let mut recent = Recent::new(1 << 20, WallMs(0));
    events.into_iter().for_each(|(at_s, event)| recent.add(event, WallMs(at_s * 1_000)));
    let found = trouble::find(&report(&recent, None).rows, now_s * 1_000);
    found.into_iter().map(|trouble| trouble.text).collect()
}

#[test]
fn a_line_has_the_actor_the_cause_and_the_remedy() {
    assert_eq!(
        removal("g", "ann", "c").to_string(),
        r#"group g: client "c" of user ann at 10.0.0.1 was slow. Poll more often."#
    );
    assert_eq!(
        rebalance(LEFT).to_string(),
        r#"group g: rebalanced in 3 s (generation 7, 1 member(s), 2 moved), because client "c" of user ann at 10.0.0.1 left."#
    );
}

#[test]
fn the_text_of_a_client_stays_on_a_short_line() {
    let hostile = "a\nb\r\u{1b}[2J\u{2028}\u{202e}".repeat(2_000);
    let line = removal(&hostile, &hostile, &hostile).advising(&hostile).to_string();
    assert!(
        line.chars().all(|letter| letter.is_ascii_graphic() || " …".contains(letter)),
        "{line}"
    );
    assert!(line.len() < 2_000);
}

#[test]
fn repetitions_are_counted_but_each_rebalance_has_its_row() {
    let mut recent = Recent::new(1 << 20, WallMs(5));
    for at_ms in 10..110 {
        recent.add(removal("g", "ann", "c"), WallMs(at_ms));
    }
    let Report { since_ms, rows, .. } = report(&recent, Some(&group("g")));
    assert_eq!(
        (since_ms, rows.len(), rows[0].count, rows[0].first_ms, rows[0].last_ms),
        (5, 1, 100, 10, 109)
    );
    for at_ms in 200..230 {
        recent.add(rebalance(LEFT), WallMs(at_ms));
    }
    let Report { since_ms, rows, .. } = report(&recent, Some(&group("g")));
    assert_eq!((since_ms, rows.len()), (209, ROWS_MAX + 1));
    assert_eq!(report(&recent, Some(&group("other"))).since_ms, 5);
}

#[test]
fn a_flood_displaces_only_the_events_of_its_sender() {
    let mut recent = Recent::new(100_000, WallMs(0));
    recent.add(removal("g", "ann", "c"), WallMs(1));
    for at_ms in 2..10_000 {
        recent.add(removal(&format!("g{at_ms}"), "eve", "c"), WallMs(at_ms));
        recent.add(removal("g", "eve", &format!("c{at_ms}")), WallMs(at_ms));
    }
    let Report { since_ms, rows, .. } = report(&recent, None);
    assert!(rows.iter().any(|row| row.event == removal("g", "ann", "c")));
    assert!(rows.len() < 200 && since_ms > 9_000, "{} rows since {since_ms}", rows.len());
}

#[test]
fn the_log_gets_an_event_once_and_then_its_count() {
    let (mut lines, event) = (Lines::default(), removal("g", "ann", "c"));
    assert_eq!((0..1_000).filter(|_| lines.admit(&event)).count(), 1);
    let summary = lines.end_period();
    assert_eq!(summary[0].text, format!("999 more time(s) in the last minute: {event}"));
    assert_eq!((summary.len(), lines.end_period().len()), (1, 0));
    assert!(lines.admit(&event));
}

#[test]
fn varied_names_do_not_flood_the_log() {
    let mut lines = Lines::default();
    let of_one = (0..1_000).filter(|at| lines.admit(&removal(&format!("g{at}"), "eve", "c")));
    assert_eq!(of_one.count(), OF_OWNER_MAX);
    let of_many = (0..1_000).filter(|at| lines.admit(&removal("g", &format!("user{at}"), "c")));
    assert_eq!(of_many.count(), OF_KIND_MAX - OF_OWNER_MAX);
    let summary = lines.end_period();
    assert!(
        summary.len() == 1 && summary[0].text.starts_with("the log lacks 1800 event(s)"),
        "{summary:?}"
    );
}

#[test]
fn trouble_needs_three_episodes_and_ends_with_them() {
    let removals =
        |times: &[i64]| Vec::from_iter(times.iter().map(|at_s| (*at_s, removal("g", "ann", "c"))));
    assert!(trouble_at(4, removals(&[0, 1, 2, 3])).is_empty(), "one burst");
    assert_eq!(
        trouble_at(30, removals(&[0, 10, 20])),
        [
            r#"group g keeps rebalancing (3 times in 30 s): client "c" of user ann at 10.0.0.1 was slow"#
        ]
    );
    assert!(trouble_at(81, removals(&[0, 10, 20])).is_empty());
    assert_eq!(
        trouble_at(1_100, removals(&[0, 300, 600])).len(),
        1,
        "the default of max.poll.interval.ms"
    );
    assert!(trouble_at(1_201, removals(&[0, 300, 600])).is_empty());
}

#[test]
fn a_deployment_is_no_trouble_but_a_restart_loop_is() {
    let rounds = |cause: &'static str| {
        (0..10).flat_map(move |at| [(at * 2, rebalance(cause)), (at * 2 + 1, rebalance(REJOINED))])
    };
    assert!(trouble_at(20, rounds("joined")).is_empty());
    assert!(trouble_at(20, rounds(LEFT))[0].ends_with("left"));
    assert!(trouble_at(20, rounds(REJOINED))[0].ends_with("rejoined"));
}

#[test]
fn unrelated_faults_and_a_deployment_of_streams_do_not_add_up() {
    let silent = |client_id: &str| Event {
        cause: trouble::SILENT.to_owned(),
        ..removal("g", "ann", client_id)
    };
    let refused = || Event { kind: Kind::MemberRefused, ..removal("g", "ann", "c") };
    let found =
        trouble_at(40, [(0, refused()), (10, refused()), (20, refused()), (30, silent("c"))]);
    assert!(found[0].contains("keeps refusing members (3 times"), "{found:?}");
    let of = |ids: [&str; 3]| trouble_at(40, (0..).step_by(10).zip(ids.map(silent))).len();
    assert_eq!(of(["a-StreamThread-1", "b-StreamThread-1", "c-StreamThread-1"]), 0);
    assert_eq!([of(["a-StreamThread-1"; 3]), of(["a", "b", "c"])], [1, 1]);
}

#[test]
fn a_kind_of_a_later_release_can_be_read() {
    assert_eq!(serde_json::from_str::<Kind>(r#""Eclipse""#).unwrap(), Kind::Other);
}
