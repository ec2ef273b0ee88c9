//! Nothing grows with the age of a cluster. `--nocapture` shows all weekly values.

use kalda_sim::year::{self, Span};

fn assert_nothing_grows(span: Span) {
    crate::log_nodes();
    let growth = year::run(span);
    println!("{growth}");
    let excesses = growth.excesses();
    assert!(excesses.is_empty(), "these have grown by more than a tenth:\n{}", excesses.join("\n"));
}

#[test]
fn nothing_grows_in_twenty_weeks_with_small_internal_topics() {
    assert_nothing_grows(Span { weeks: 20, internal_partitions: Some(3) });
}

#[test]
#[ignore = "takes minutes without optimisation"]
fn nothing_grows_in_a_year() {
    assert_nothing_grows(Span { weeks: 52, internal_partitions: None });
}
