//! Keeps the ACLs of the source from granting rights on topics that only the target has.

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
        Self { mirrored, own, is_partial: plan.topics.is_some() }
    }

    /// Whether the ACL would allow something on a topic that is not from the source.
    pub(super) fn is_exceeded_by(&self, acl: &Acl) -> bool {
        let is_for_all = acl.pattern == PatternKind::Literal && &*acl.name == "*";
        (acl.resource, acl.permission) == (ResourceKind::Topic, Permission::Allow)
            && (is_for_all && self.is_partial || covered(acl, &self.own).next().is_some())
    }

    /// The ACL itself, or one for each mirrored topic that it covers.
    pub(super) fn narrow(&self, acl: &Acl) -> Vec<Acl> {
        if !self.is_exceeded_by(acl) {
            return vec![acl.clone()];
        }
        let literal =
            |name: String| Acl { pattern: PatternKind::Literal, name: name.into(), ..acl.clone() };
        covered(acl, &self.mirrored).map(literal).collect()
    }
}

/// The resources of these topics that the ACL is about.
fn covered<'a>(acl: &'a Acl, topics: &'a [String]) -> impl Iterator<Item = String> + 'a {
    let deletes = matches!(acl.operation, Operation::Delete | Operation::All);
    let erasures = topics.iter().filter(move |_| deletes).map(|name| format!("{ERASE}{name}"));
    topics.iter().cloned().chain(erasures).filter(|name| acl.matches_name(name))
}
