//! Records that brokers have lost.

use kalda_extensions::calls::losses::ALERT;
use kalda_inspect::health::ClusterState;
use serde_json::Value;

use super::{Finding, Target};

/// `None` without a loss. The remedies that give up nothing come first.
pub(super) fn check(state: &ClusterState, target: &Target) -> Option<Vec<Finding>> {
    let finding = |alert: &Value| {
        let list = target.command("cluster losses");
        let fix = match alert["isCritical"] == true {
            true => format!(
                "Start any stopped replica: it may have the records. Otherwise get them from a backup, from their producers, or from the files that `kalda storage leftovers -c server.properties --journals` finds on the broker. `{}` lists all offsets. When you are done: {}",
                list.trim_end(),
                target.command("cluster accept-loss --all")
            ),
            false => format!(
                "Start the other replicas, and wait. This shows what is left: {}",
                list.trim_end()
            ),
        };
        let text = alert["text"].as_str().unwrap_or_default();
        Finding::new(format!("{}.", text.replacen("broker", "Broker", 1)), fix)
    };
    let found: Vec<_> = state.alerts.iter().filter(|it| it["rule"] == ALERT).map(finding).collect();
    (!found.is_empty()).then_some(found)
}
