//! Shortens a script that fails, until each step is needed.

use super::{Script, Violation, play};

/// Returns a script that fails in the same way.
#[must_use]
pub fn reduce(script: &Script, violation: &Violation) -> (Script, Violation) {
    let mut best = (script.clone(), violation.clone());
    best.0.steps.truncate(violation.steps);
    let mut calm = best.0.clone();
    calm.steps.iter_mut().for_each(|step| (step.trouble, step.company) = (None, None));
    let is_calm = attempt(&mut best, calm);
    let alone = Script { nodes: 1, ..best.0.clone() };
    attempt(&mut best, alone);
    for length in [8, 4, 2, 1, 1] {
        let mut end = best.0.steps.len();
        while end >= length {
            let mut shorter = best.0.clone();
            shorter.steps.drain(end - length..end);
            attempt(&mut best, shorter);
            end = (end - length).min(best.0.steps.len());
        }
    }
    for index in (0..best.0.steps.len()).rev().filter(|_| !is_calm) {
        for keeps_trouble in [false, true] {
            let mut simpler = best.0.clone();
            let Some(step) = simpler.steps.get_mut(index) else { continue };
            match keeps_trouble {
                true => step.company = None,
                false => step.trouble = None,
            }
            attempt(&mut best, simpler);
        }
    }
    best
}

/// Takes the script if it fails in the same way.
fn attempt(best: &mut (Script, Violation), mut script: Script) -> bool {
    if script == best.0 {
        return true;
    }
    let Some(violation) = play(&script, false).err().filter(|it| it.kind == best.1.kind) else {
        return false;
    };
    script.steps.truncate(violation.steps);
    *best = (script, violation);
    true
}
