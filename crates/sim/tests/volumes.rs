//! Clusters that come back on empty, old and late volumes. `docs/reliability.md` shows how to run all cases.

use std::collections::{BTreeMap, BTreeSet};

use kalda_sim::volumes::{Case, Ending, Layout, Outage, Past};

use crate::{log_nodes, number};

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
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn followers_do_not_truncate_for_a_leader_of_another_history() {
    let cases = ["L,L,O 312", "O,L,L 132", "O,L,L 213"].map(|it| (it, Ending::Rejoined));
    expect(Layout::Combined, Outage::PowerCut, &cases);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn an_old_broker_does_not_lead_and_brokers_refuse_an_empty_controller() {
    let cases = [
        ("I,O,I,I 1234", Ending::Served),
        ("L,I,I,I 1234", Ending::Served),
        ("E,I,I,I 1234", Ending::Rejoined),
    ];
    expect(Layout::OneController, Outage::Stop, &cases);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn an_intact_broker_overrules_a_controller_that_has_joined_two_empty_ones() {
    let cases = ["L,L,I,I,O,E 154326", "L,L,I,O,O,L 235164"].map(|it| (it, Ending::Rejoined));
    expect(Layout::Separate, Outage::Stop, &cases);
}

#[test]
fn second_volumes_lead_again_when_they_are_back() {
    expect(Layout::TwoDirectories, Outage::Stop, &[("IL,IL,IL 123", Ending::Served)]);
}

#[test]
fn the_first_cases_have_every_class_and_no_case_comes_twice() {
    assert_eq!(Layout::ALL.map(Layout::classes), [64, 1_024, 81_920, 4_096]);
    let layout = Layout::OneController;
    let all = Vec::from_iter((0..layout.cases()).map(|it| layout.case(it).to_string()));
    assert_eq!(BTreeSet::from_iter(&all).len(), all.len());
    let without_ids = |case: &String| {
        let (fates, order) = case.split_once(' ').unwrap();
        let start = |id: u8| (id == b'1', fates.as_bytes()[2 * usize::from(id - b'1')]);
        Vec::from_iter(order.bytes().map(start))
    };
    assert_eq!(BTreeSet::from_iter(all[..1_024].iter().map(without_ids)).len(), 1_024);
}

#[test]
fn each_twentieth_of_the_separate_layout_has_all_fates_in_all_orders_within_the_roles() {
    let within_roles = |number| {
        let case = Layout::Separate.case(number).to_string();
        let (fates, order) = case.split_once(' ').unwrap();
        let mut ids = order.as_bytes().to_vec();
        ids.sort_by_key(|id| *id > b'3');
        Vec::from_iter(ids.iter().map(|id| fates.as_bytes()[2 * usize::from(id - b'1')]))
    };
    for first in [0, 7 * 4_096] {
        assert_eq!(BTreeSet::from_iter((first..first + 4_096).map(within_roles)).len(), 4_096);
    }
}

/// Plays `KALDA_SIM_CASES` cases for each layout and outage, from `KALDA_SIM_FIRST_CASE` on. `KALDA_SIM_LAYOUT` selects
/// one layout, `KALDA_SIM_OUTAGE` one outage, and `KALDA_SIM_CASE` one case, whose events are printed.
#[test]
#[ignore = "all cases take days"]
fn every_combination_of_volumes_in_every_order() {
    let chosen = |name: &str, own: String| std::env::var(name).ok().is_none_or(|it| it == own);
    let only = std::env::var("KALDA_SIM_CASE").ok().map(|it| Case::parse(&it));
    let most = if only.is_some() { 1 } else { number("KALDA_SIM_CASES").unwrap_or(3) as usize };
    let first = number("KALDA_SIM_FIRST_CASE").unwrap_or(0) as usize;
    let mut failures = 0;
    for layout in Layout::ALL.into_iter().filter(|it| chosen("KALDA_SIM_LAYOUT", format!("{it:?}")))
    {
        let outages = [Outage::Stop, Outage::PowerCut].into_iter();
        for outage in outages.filter(|it| chosen("KALDA_SIM_OUTAGE", format!("{it:?}"))) {
            let (past, mut endings) = (Past::of(layout, outage), BTreeMap::<_, usize>::new());
            log_nodes();
            for step in (first..layout.cases()).take(most) {
                let case = only.clone().unwrap_or_else(|| layout.case(step));
                let ending = past.play(&case, only.is_some());
                if matches!(ending, Err(_) | Ok(Ending::Undetectable)) {
                    println!("{layout:?} after {outage:?}, {case}: {ending:?}");
                }
                match ending {
                    Ok(ending) => *endings.entry(ending).or_default() += 1,
                    Err(_) => failures += 1,
                }
            }
            println!("{layout:?} after {outage:?}, of {} classes: {endings:?}", layout.classes());
        }
    }
    assert_eq!(failures, 0);
}
