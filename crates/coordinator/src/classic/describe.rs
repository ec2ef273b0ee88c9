//! DescribeGroups (v0–6).

use bytes::Bytes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_groups::{DescribedGroup, DescribedGroupMember};

use super::group::{ClassicGroup, GroupState};

/// From this version on, a missing group is an error (KIP-1043).
const NOT_FOUND_SINCE: i16 = 6;
const DEAD: &str = "Dead";

/// The description of a missing group, or of a group with another protocol.
pub(crate) fn describe_dead(group_id: &str, other_type: bool, api_version: i16) -> DescribedGroup {
    let mut described = DescribedGroup {
        group_id: group_id.to_owned(),
        group_state: DEAD.to_owned(),
        ..DescribedGroup::default()
    };
    if api_version >= NOT_FOUND_SINCE {
        described.error_code = ErrorCode::GroupIdNotFound.code();
        described.error_message = Some(if other_type {
            format!("Group {group_id} is not a classic group.")
        } else {
            format!("Group {group_id} not found.")
        });
    }
    described
}

impl ClassicGroup {
    /// The group with its members. Member metadata is included only in the Stable state, where the
    /// protocol is known.
    pub(crate) fn describe(&self) -> DescribedGroup {
        let protocol = match self.state {
            GroupState::Stable => self.protocol.as_deref(),
            _ => None,
        };
        let members = self
            .members
            .values()
            .map(|member| DescribedGroupMember {
                member_id: member.id.clone(),
                group_instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                member_metadata: protocol.map_or_else(Bytes::new, |name| member.metadata(name)),
                member_assignment: member.assignment.clone(),
            })
            .collect();
        DescribedGroup {
            error_code: ErrorCode::None.code(),
            group_id: self.id.clone(),
            group_state: self.state.name().to_owned(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_data: protocol.unwrap_or_default().to_owned(),
            members,
            ..DescribedGroup::default()
        }
    }
}
