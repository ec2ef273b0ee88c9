//! The pods of the nodes, and which of them an upgrade replaces next.

use serde_json::Value;

/// The number of restarts after which a node counts as broken.
const RESTARTS_MAX: u64 = 2;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) is_ready: bool,
    /// Whether its StatefulSet has a newer template.
    pub(super) is_outdated: bool,
    /// The last output of a node that keeps ending.
    pub(super) crash: Option<String>,
    /// The settings for listeners that it has started with. Empty with earlier charts.
    pub(super) listeners: String,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Step<'a> {
    Wait(&'a str),
    Replace(&'a Pod),
    GiveUp(&'a Pod),
    Done,
}

impl Pod {
    /// `None` for a pod that no StatefulSet has made.
    pub(super) fn read(pod: &Value, sets: &[Value]) -> Option<Self> {
        let (meta, status) = (&pod["metadata"], &pod["status"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let find = |list: &str, key: &str, wanted: &str| {
            status[list].as_array()?.iter().find(|it| it[key] == wanted)
        };
        let stays = meta["deletionTimestamp"].is_null();
        let revision = &meta["labels"]["controller-revision-hash"];
        let crashing = find("containerStatuses", "name", "kalda").filter(|it| {
            stays
                && it["restartCount"].as_u64() >= Some(RESTARTS_MAX)
                && it["state"]["running"].is_null()
        });
        Some(Self {
            name: meta["labels"]["statefulset.kubernetes.io/pod-name"].as_str()?.to_owned(),
            uid: text(&meta["uid"]),
            is_ready: stays
                && find("conditions", "type", "Ready").is_some_and(|it| it["status"] == "True"),
            is_outdated: sets.iter().all(|it| it["status"]["updateRevision"] != *revision),
            crash: crashing.map(|it| text(&it["lastState"]["terminated"]["message"])),
            listeners: text(&meta["annotations"]["kalda/listeners"]),
        })
    }
}

/// A node stops only while exactly the planned pods exist, and all are ready.
pub(super) fn next_step<'a>(planned: &[&'a str], pods: &'a [Pod]) -> Step<'a> {
    let stays = |pod: &Pod| planned.contains(&pod.name.as_str());
    if let Some(pod) = pods.iter().find(|it| stays(it) && !it.is_outdated && it.crash.is_some()) {
        return Step::GiveUp(pod);
    }
    let is_down = |name: &&str| !pods.iter().any(|it| it.name == *name && it.is_ready);
    let leaving = pods.iter().find(|it| !stays(it)).map(|it| it.name.as_str());
    match planned.iter().copied().find(is_down).or(leaving) {
        Some(name) => Step::Wait(name),
        None => pods.iter().rfind(|it| it.is_outdated).map_or(Step::Done, Step::Replace),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_stops_only_while_all_others_are_ready() {
        let new = |name: &str| Pod { name: name.to_owned(), is_ready: true, ..Pod::default() };
        let old = |name| Pod { is_outdated: true, ..new(name) };
        let starting = Pod { is_ready: false, ..new("b") };
        let broken = Pod { crash: Some(String::new()), ..starting.clone() };
        let planned = ["a", "b"];
        assert_eq!(next_step(&planned, &[old("a"), old("b")]), Step::Replace(&old("b")));
        assert_eq!(next_step(&planned, &[old("a")]), Step::Wait("b"));
        assert_eq!(next_step(&planned, &[old("a"), starting]), Step::Wait("b"));
        assert_eq!(next_step(&planned, &[old("a"), broken.clone()]), Step::GiveUp(&broken));
        assert_eq!(next_step(&planned, &[old("a"), new("b"), old("c")]), Step::Wait("c"));
        assert_eq!(next_step(&planned, &[new("a"), new("b")]), Step::Done);
    }
}
