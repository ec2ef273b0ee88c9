//! Which topics of its regular expression a member sees: only those that its client may describe.
//!
//! In memory only. After the group is loaded, a member sees all logged topics until its first
//! heartbeat. That is safe, because a member gets partitions only in response to a heartbeat.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_metadata::Image;
use kalda_model::CollectTree as _;

use super::state::{ConsumerState, ResolvedRegex};
use crate::request::TopicRights;

/// The topics that some members see, by member. The others see all topics of their expression.
pub(super) type Views = BTreeMap<String, Arc<BTreeSet<String>>>;

/// A regular expression and the subject of the rights of its members.
type Reader = (String, String);

/// The rights of the members of a group.
#[derive(Clone, Default, Debug)]
pub(super) struct MemberRights {
    /// As the last heartbeats had them.
    members: BTreeMap<String, Rights>,
    /// The readers that the logged topics were resolved for.
    resolved: BTreeSet<Reader>,
    /// What each reader sees of the logged topics.
    seen: BTreeMap<Reader, Arc<BTreeSet<String>>>,
}

/// The rights of a client; `None` if it may describe all topics.
type Rights = Option<Arc<dyn TopicRights>>;

fn subject(rights: &Rights) -> String {
    rights.as_ref().map(|rights| rights.subject()).unwrap_or_default()
}

impl MemberRights {
    /// Whether the member had the same rights at its last heartbeat.
    pub(super) fn has(&self, member_id: &str, rights: &Rights) -> bool {
        self.members.get(member_id).is_some_and(|known| subject(known) == subject(rights))
    }

    pub(super) fn put(&mut self, member_id: &str, rights: Rights) {
        self.members.insert(member_id.to_owned(), rights);
    }

    /// The members with a regular expression and known rights.
    fn readers<'a>(
        &'a self,
        state: &'a ConsumerState,
    ) -> impl Iterator<Item = (&'a str, Reader, &'a Rights)> {
        state.members.iter().filter_map(|(id, member)| {
            let (regex, rights) = (member.regex()?, self.members.get(id)?);
            Some((id.as_str(), (regex.to_owned(), subject(rights)), rights))
        })
    }

    /// Whether the logged topics may lack some that a member sees.
    pub(super) fn are_unresolved(&self, state: &ConsumerState) -> bool {
        self.readers(state).any(|(_, reader, _)| !self.resolved.contains(&reader))
    }

    /// The topics of an expression that at least one of its members may describe. `known` are those
    /// that the group has: a member with unknown rights keeps them. Returns `None` if the rights of
    /// all members are unknown.
    pub(super) fn select<'a>(
        &self,
        state: &ConsumerState,
        regex: &str,
        known: Option<&ResolvedRegex>,
        matched: impl Iterator<Item = &'a str>,
    ) -> Option<BTreeSet<String>> {
        let readers = self.readers(state).filter(|(_, reader, _)| reader.0 == regex);
        let readers: BTreeMap<Reader, &Rights> =
            readers.map(|(_, reader, rights)| (reader, rights)).collect_tree();
        let mut members = state.members.iter().filter(|(_, member)| member.regex() == Some(regex));
        let keeps = members.any(|(id, _)| !self.members.contains_key(id));
        let kept = known.filter(|_| keeps).map(|known| &known.topics);
        let is_seen = |topic: &&str| {
            let mut all_rights = readers.values();
            all_rights.any(|rights| rights.as_ref().is_none_or(|rights| rights.allow(topic)))
                || kept.is_some_and(|kept| kept.contains(*topic))
        };
        (!readers.is_empty()).then(|| matched.filter(is_seen).map(str::to_owned).collect_tree())
    }

    /// Called after all expressions were resolved.
    pub(super) fn on_resolved(&mut self, state: &ConsumerState) {
        self.resolved = self.readers(state).map(|(_, reader, _)| reader).collect_tree();
        self.seen.clear();
    }

    /// Updates the views of the members. Returns whether a member sees other topics than before.
    pub(super) fn update_views(&mut self, state: &mut ConsumerState, image: &Image) -> bool {
        self.members.retain(|id, _| state.members.contains_key(id));
        let mut views = Views::new();
        let mut seen = BTreeMap::new();
        for (id, reader, rights) in self.readers(state) {
            let Some(rights) = rights else { continue };
            let Some(resolved) = state.group.regexes.get(&reader.0) else { continue };
            let known = seen.get(&reader).or_else(|| self.seen.get(&reader)).cloned();
            let view = known.unwrap_or_else(|| {
                let allowed = resolved.topics.iter().filter(|topic| rights.allow(topic));
                Arc::new(allowed.cloned().collect_tree())
            });
            seen.insert(reader, Arc::clone(&view));
            if *view != resolved.topics {
                views.insert(id.to_owned(), view);
            }
        }
        self.seen = seen;
        let exists = |topic: &&String| image.topics.by_name(topic).is_some();
        let changed =
            state.members.keys().any(|id| match (state.group.views.get(id), views.get(id)) {
                (Some(old), Some(new)) => {
                    old != new && old.iter().filter(exists).ne(new.iter().filter(exists))
                }
                (old, new) => old.is_some() != new.is_some(),
            });
        state.group.views = views;
        changed
    }
}
