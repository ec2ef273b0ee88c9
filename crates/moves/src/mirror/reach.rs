//! Keeps the ACLs of the source from granting rights on topics that only the target has, and from taking any
//! from the clients that have moved there.

use std::collections::BTreeSet;

use kalda_client::admin::{Acl, Operation, PatternKind, Permission, ResourceKind};

use super::MirrorPlan;
use super::plan::STATE;
use super::requests::Topics;
use super::topics::TargetTopics;
use super::views::Views;

/// The right to erase records of a topic is that to delete the resource with this prefix.
const ERASE: &str = "@erase:";

/// The topics of the target, with those that the mirror has yet to create.
pub(super) struct Reach {
    mirrored: Vec<String>,
    own: Vec<String>,
    switched: Vec<String>,
    switched_groups: BTreeSet<String>,
    /// The mirror takes only some topics, so the target is meant to have others.
    is_partial: bool,
}

impl Reach {
    pub(super) fn new(
        plan: &MirrorPlan,
        selected: &Topics,
        here: &TargetTopics,
        views: &Views,
    ) -> Self {
        let is_mirrored = |name: &String| here.own(name, STATE).is_some() || views.has(name);
        let (mut mirrored, own): (Vec<_>, _) = here.topics.keys().cloned().partition(is_mirrored);
        mirrored.extend(selected.keys().filter(|name| !here.topics.contains_key(*name)).cloned());
        let is_switched = |name: &String| here.is_switched(views.shown_by(name));
        mirrored.retain(|name| !is_switched(name));
        Self {
            mirrored,
            own,
            switched: here.topics.keys().filter(|it| is_switched(it)).cloned().collect(),
            switched_groups: here.progress.switched_groups.clone(),
            is_partial: plan.topics.is_some(),
        }
    }

    /// Whether the ACL may decide about a client that has moved. No topic shows the groups and the transactional ids of
    /// its future clients, and no group its topics.
    pub(super) fn is_switched(&self, acl: &Acl) -> bool {
        let has_groups = !self.switched_groups.is_empty();
        match acl.resource {
            ResourceKind::Topic => {
                self.names_switched(acl) || has_groups && acl.operation != Operation::Write
            }
            ResourceKind::Group => self.names_switched(acl) || !self.switched.is_empty(),
            _ => !self.switched.is_empty(),
        }
    }

    fn names_switched(&self, acl: &Acl) -> bool {
        match acl.resource {
            ResourceKind::Topic => covered(acl, &self.switched).next().is_some(),
            ResourceKind::Group => self.switched_groups.iter().any(|it| acl.matches_name(it)),
            _ => false,
        }
    }

    /// Whether the ACL would allow something on a topic that is not from the source.
    pub(super) fn is_exceeded_by(&self, acl: &Acl) -> bool {
        let is_for_all = acl.pattern == PatternKind::Literal && &*acl.name == "*";
        (acl.resource, acl.permission) == (ResourceKind::Topic, Permission::Allow)
            && (is_for_all && self.is_partial || covered(acl, &self.own).next().is_some())
    }

    /// The ACL itself, or one for each mirrored topic that it covers. None changes what is switched.
    pub(super) fn narrow(&self, acl: &Acl) -> Vec<Acl> {
        let literal =
            |name: String| Acl { pattern: PatternKind::Literal, name: name.into(), ..acl.clone() };
        let is_wide = self.is_exceeded_by(acl) || self.names_switched(acl);
        let mut copies = match acl.resource {
            ResourceKind::Topic if is_wide => covered(acl, &self.mirrored).map(literal).collect(),
            _ if is_wide => Vec::new(),
            _ => vec![acl.clone()],
        };
        copies.retain(|it| it.permission == Permission::Allow || !self.is_switched(it));
        copies
    }
}

/// The resources of these topics that the ACL is about.
fn covered<'a>(acl: &'a Acl, topics: &'a [String]) -> impl Iterator<Item = String> + 'a {
    let deletes = matches!(acl.operation, Operation::Delete | Operation::All);
    let erasures = topics.iter().filter(move |_| deletes).map(|name| format!("{ERASE}{name}"));
    topics.iter().cloned().chain(erasures).filter(|name| acl.matches_name(name))
}
