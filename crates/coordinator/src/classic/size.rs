//! The memory of a classic group.

use bytes::Bytes;
use kalda_model::MonotonicMs;
use kalda_protocol::stored::group::group_metadata::MemberMetadata;

use super::group::ClassicGroup;
use super::member::Member;
use crate::size;

impl ClassicGroup {
    /// What the group points to.
    pub(crate) fn size_bytes(&self) -> usize {
        let texts = [&self.protocol_type, &self.protocol, &self.leader];
        let texts: usize = texts.into_iter().map(|text| size::optional(text.as_ref())).sum();
        let logged = self.logged.iter().flat_map(|logged| &logged.members);
        // The record has these texts too.
        size::text(&self.id)
            + 2 * texts
            + size::by_name::<Member>(self.members.keys())
            + self.members.values().map(member_bytes).sum::<usize>()
            + logged.map(logged_bytes).sum::<usize>()
            + size::by_name::<String>(self.static_members.keys())
            + size::by_name::<MonotonicMs>(self.pending_joins.keys())
            + size::by_name::<()>(self.pending_syncs.iter())
            + self.subscribed_topics.as_ref().map_or(0, |topics| size::by_name::<()>(topics.iter()))
    }
}

/// Its assignment is a slice of the group's record.
fn member_bytes(member: &Member) -> usize {
    let offered = member.protocols.iter();
    size::text(&member.id)
        + size::optional(member.instance_id.as_ref())
        + size::text(&member.client_id)
        + size::text(&member.client_host)
        + size::block(member.protocols.len() * size_of::<(String, Bytes)>())
        + offered.map(|(name, bytes)| size::text(name) + size::block(bytes.len())).sum::<usize>()
}

/// The subscription and the assignment keep the whole encoded record, so each text is there twice.
fn logged_bytes(member: &MemberMetadata) -> usize {
    let texts = size::text(&member.member_id)
        + size::optional(member.group_instance_id.as_ref())
        + size::text(&member.client_id)
        + size::text(&member.client_host);
    size_of::<MemberMetadata>() + 2 * texts + member.subscription.len() + member.assignment.len()
}
