//! Says why partitions have another leader or another ISR. The metadata has no causes, so they follow from what else
//! has changed.
//!
//! Every broker keeps the events of all partitions, so that they outlive the broker that has failed. It logs those of
//! its own replicas, in one line for each cause.

use std::collections::BTreeMap;

use kalda_extensions::events::{Event, Kind, Subject, some_of};
use kalda_metadata::{Changes, Image, PartitionRegistration, TopicChange};
use kalda_model::BrokerId;

use crate::node::{Node, recent};

const HEALTH: &str = "`kalda cluster health` says whether it is back.";

/// One change of a partition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Explained {
    kind: Kind,
    cause: &'static str,
    text: String,
    remedy: &'static str,
}

/// A partition before and after the changes.
struct Step<'a> {
    before: &'a Image,
    image: &'a Image,
    old: &'a PartitionRegistration,
    new: &'a PartitionRegistration,
}

pub(super) fn note(node: &Node, before: &Image, image: &Image, changes: &Changes) {
    let mut lines = BTreeMap::<Explained, Vec<String>>::new();
    for (id, change) in &changes.topics {
        let (TopicChange::Changed(indexes), Some(old), Some(new)) =
            (change, before.topics.by_id(*id), image.topics.by_id(*id))
        else {
            continue;
        };
        let mut alike = BTreeMap::<Explained, Vec<i32>>::new();
        for index in indexes {
            let (Some(old), Some(now)) = (old.partitions.get(index), new.partitions.get(index))
            else {
                continue;
            };
            for explained in (Step { before, image, old, new: now }).explain() {
                if old.replicas.contains(&node.id) || now.replicas.contains(&node.id) {
                    lines
                        .entry(explained.clone())
                        .or_default()
                        .push(format!("{}-{index}", new.name));
                }
                alike.entry(explained).or_default().push(*index);
            }
        }
        for (explained, indexes) in alike {
            let partitions = format!("partition {}", some_of(indexes));
            node.keep(explained.event(Subject::topic(&new.name, *id), &partitions));
        }
    }
    for (explained, names) in lines {
        let event = explained.event(Subject::Cluster, &some_of(names));
        recent::log(&event, event.is_warning());
    }
}

impl Explained {
    fn event(&self, subject: Subject, partitions: &str) -> Event {
        Event::new(self.kind, subject, self.cause, &format!("{partitions}: {}", self.text))
            .advising(self.remedy)
    }
}

/// A cause, as a word and as a clause, and its remedy.
type Why = (&'static str, String, &'static str);

impl Step<'_> {
    fn explain(&self) -> Vec<Explained> {
        let (old, new) = (self.old, self.new);
        let explained = |kind, what: String, (cause, why, remedy): Why| Explained {
            kind,
            cause,
            text: format!("{what}, because {why}"),
            remedy,
        };
        let mut all = Vec::new();
        if old.leader != new.leader {
            let what = match (old.leader, new.leader) {
                (from, BrokerId::NONE) => {
                    format!("broker {from} no longer leads, and no other one can")
                }
                (BrokerId::NONE, to) => format!("broker {to} leads"),
                (from, to) => format!("broker {to} leads instead of broker {from}"),
            };
            all.push(explained(Kind::LeaderChanged, what, self.why_elected()));
        }
        // The change of the leader says why that one has left.
        for id in old.isr.iter().filter(|id| !new.isr.contains(id) && **id != old.leader) {
            let lags = || {
                let remedy = "Look at the disk, the network and the load of that broker.";
                (
                    "lagging",
                    "it has not caught up with the leader within replica.lag.time.max.ms"
                        .to_owned(),
                    remedy,
                )
            };
            let why = self.why_gone(*id).unwrap_or_else(lags);
            all.push(explained(Kind::IsrChanged, format!("broker {id} has left the ISR"), why));
        }
        for id in new.isr.iter().filter(|id| !old.isr.contains(id) && **id != new.leader) {
            let why = ("caught-up", "it has caught up".to_owned(), "");
            all.push(explained(Kind::IsrChanged, format!("broker {id} has joined the ISR"), why));
        }
        all
    }

    fn why_elected(&self) -> Why {
        let (old, to) = (self.old, self.new.leader);
        // A broker that was behind may apply the replica's return to the ISR together with its election.
        let is_unclean = to != BrokerId::NONE
            && !old.isr.contains(&to)
            && !old.elr.contains(&to)
            && self.new.leader_recovery_state == 1;
        if is_unclean {
            let remedy = "Acknowledged records may be lost: see `kalda cluster losses` and unclean.leader.election.enable.";
            return (
                "unclean",
                "an unclean election has chosen a replica that was not in sync".to_owned(),
                remedy,
            );
        }
        if old.leader == BrokerId::NONE {
            return ("returned", "it is available again".to_owned(), "");
        }
        self.why_gone(old.leader).unwrap_or_else(|| match self.new.replicas.first() == Some(&to) {
            true => (
                "preferred",
                "it is the preferred replica, and the balancer or an operator has elected it"
                    .to_owned(),
                "",
            ),
            false => ("elected", "the controller has elected it".to_owned(), ""),
        })
    }

    /// `None` if nothing is wrong with the broker.
    fn why_gone(&self, id: BrokerId) -> Option<Why> {
        let (then, now) = (self.before.brokers.get(&id), self.image.brokers.get(&id));
        let (cause, what, remedy) = match now {
            _ if !self.new.replicas.contains(&id) => {
                ("reassigned", "no longer has this replica", "")
            }
            None => ("unregistered", "was unregistered", ""),
            Some(now) if then.into_iter().chain([now]).any(|it| it.in_controlled_shutdown) => {
                ("shutdown", "is shutting down", "")
            }
            Some(now) if then.is_some_and(|then| then.epoch != now.epoch) => {
                ("restarted", "has restarted", "")
            }
            Some(now) if now.fenced || self.image.is_suspended(id) => (
                "down",
                "has lost its connection to the controller, or was silent for broker.session.timeout.ms",
                HEALTH,
            ),
            Some(now) if !now.has_online(self.new.directory_of(id)) => {
                ("disk-failed", "has lost its log directory", "`kalda doctor` says what to do.")
            }
            Some(_) if self.image.avoided_disks().has_replica(self.new, id) => {
                ("disk-slow", "has a slow disk", "`kalda doctor` names it.")
            }
            Some(_) => return None,
        };
        Some((cause, format!("broker {id} {what}"), remedy))
    }
}
