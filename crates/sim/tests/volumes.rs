//! Clusters that come back on empty, old and late volumes. `docs/reliability.md` shows how to run all cases.

use std::collections::BTreeMap;

use kalda_sim::volumes::{Case, Ending, Layout, Outage, Past};

use crate::{log_nodes, number};

/// A prime above every count of cases, so its multiples visit each case once.
const STRIDE: usize = 15_485_863;

fn expect(layout: Layout, outage: Outage, cases: &[(&str, Ending)]) {
    let past = Past::of(layout, outage);
    for (case, at_worst) in cases {
        let ending = past.play(&Case::parse(case), false);
        assert!(ending.as_ref().is_ok_and(|it| it <= at_worst), "{case}: {ending:?}");
    }
}

#[test]
fn two_wrong_volumes_do_not_overrule_the_intact_one() {
    let cases = [
        ("I,E,E 123", Ending::Elected),
        ("I,E,E 231", Ending::Rejoined),
        ("I,O,O 231", Ending::Rejoined),
        ("I,L,L 231", Ending::Served),
    ];
    expect(Layout::Combined, Outage::Stop, &cases);
}

#[test]
fn an_old_broker_does_not_lead_and_brokers_refuse_an_empty_controller() {
    let cases = [
        ("I,O,I,I 1234", Ending::Served),
        ("L,I,I,I 1234", Ending::Served),
        ("E,I,I,I 1234", Ending::Rejoined),
    ];
    expect(Layout::OneController, Outage::Stop, &cases);
}

#[test]
fn second_volumes_lead_again_when_they_are_back() {
    expect(Layout::TwoDirectories, Outage::Stop, &[("IL,IL,IL 123", Ending::Served)]);
}

/// `KALDA_SIM_CASES` is the largest number of cases for each layout and outage. `KALDA_SIM_LAYOUT` selects one layout,
/// and `KALDA_SIM_CASE` one case, whose events are printed.
#[test]
#[ignore = "all cases take days"]
fn every_combination_of_volumes_in_every_order() {
    let chosen = |name: &str, own: String| std::env::var(name).ok().is_none_or(|it| it == own);
    let only = std::env::var("KALDA_SIM_CASE").ok().map(|it| Case::parse(&it));
    let most = if only.is_some() { 1 } else { number("KALDA_SIM_CASES").unwrap_or(3) as usize };
    let mut failures = 0;
    for layout in Layout::ALL.into_iter().filter(|it| chosen("KALDA_SIM_LAYOUT", format!("{it:?}")))
    {
        for outage in [Outage::Stop, Outage::PowerCut] {
            let (past, mut endings) = (Past::of(layout, outage), BTreeMap::<_, usize>::new());
            log_nodes();
            for step in 1..=most.min(layout.cases()) {
                let case =
                    only.clone().unwrap_or_else(|| layout.case(step * STRIDE % layout.cases()));
                let ending = past.play(&case, only.is_some());
                if matches!(ending, Err(_) | Ok(Ending::Undetectable)) {
                    println!("{layout:?} after {outage:?}, {case}: {ending:?}");
                }
                match ending {
                    Ok(ending) => *endings.entry(ending).or_default() += 1,
                    Err(_) => failures += 1,
                }
            }
            println!("{layout:?} after {outage:?}, of {} cases: {endings:?}", layout.cases());
        }
    }
    assert_eq!(failures, 0);
}
