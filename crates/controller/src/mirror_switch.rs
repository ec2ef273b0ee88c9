//! Keeps the steps of a mirror's switch in order.
//!
//! A broker that was cut off can forward a step long after the tool has repeated it through another broker. The late step
//! would close a topic that producers already use, or give it back to the mirror.

use kalda_extensions::state::mirror::{FOLLOWING, ORIGIN, STATE, SWITCHED, SWITCHING};
use kalda_metadata::ConfigMap;

use crate::Refusal;
use crate::alter_configs::Changes;
use crate::tiered_topics::refuse;

/// Checks a change of the topic `name`, which has the settings `old`. A step repeats the topic's origin. Without it, the
/// change is the fence in the source of a mirror, or comes from an operator or an earlier release.
pub(crate) fn check_step(
    name: &str,
    old: Option<&ConfigMap>,
    changes: &Changes,
) -> Result<(), Refusal> {
    let (Some(Some(origin)), Some(Some(to))) = (changes.get(ORIGIN), changes.get(STATE)) else {
        return Ok(());
    };
    let own = |setting| Some(old?.get(setting)?.trim());
    let Some(from) = own(STATE).filter(|_| own(ORIGIN) == Some(origin.trim())) else {
        return refuse(format!("The topic '{name}' is not a copy of {origin}."));
    };
    match (from, to.trim()) {
        (FOLLOWING, SWITCHING) | (SWITCHING, FOLLOWING | SWITCHED) => Ok(()),
        (from, to) if from == to => Ok(()),
        (from, to) => refuse(format!(
            "The {STATE} of '{name}' is {from}, and cannot become {to}. Run the switch again."
        )),
    }
}
