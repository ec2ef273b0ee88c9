//! ListGroups (v0–5): the groups of all types in one shard.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_groups::{ListGroupsRequest, ListedGroup};

use crate::decision::Decision;
use crate::request::{Asked, ShardRequest};
use crate::shard::GroupShard;
use crate::size;

/// An entry of the response without its id: the entry, its three short strings, and their encoding.
const ENTRY_BYTES: usize = size_of::<ListedGroup>() + 4 * size::block(1);

/// Lists the groups that match a request.
#[derive(Clone, Debug)]
pub struct ListGroups {
    /// The client's request.
    pub request: ListGroupsRequest,
    /// The most memory for the list.
    pub bytes_max: usize,
}

/// The groups of one shard.
#[derive(Clone, PartialEq, Debug)]
pub struct ListedGroups {
    /// In the order of their ids.
    pub groups: Vec<ListedGroup>,
    /// Whether all matching groups have fit.
    pub is_complete: bool,
}

/// What the list says about a group.
struct Entry<'a> {
    id: &'a str,
    group_type: &'a str,
    protocol_type: &'a str,
    state: &'a str,
}

impl ShardRequest<GroupShard> for ListGroups {
    type Response = Result<ListedGroups, ErrorCode>;

    fn decide(self, shard: &mut GroupShard, asked: Asked<'_, Self::Response>) -> Decision {
        let listed = match self.request.kalda_group.as_str() {
            "" => self.select(shard.ids().filter_map(|id| shard.entry(id))),
            id => self.select(shard.entry(id).into_iter()),
        };
        shard.reply(asked.to, Ok(listed), asked.cx)
    }
}

impl ListGroups {
    fn select<'a>(&self, all: impl Iterator<Item = Entry<'a>>) -> ListedGroups {
        // An empty filter matches all groups.
        let passes = |filter: &[String], name: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
        };
        let ListGroupsRequest { states_filter, types_filter, .. } = &self.request;
        let mut listed = ListedGroups { groups: Vec::new(), is_complete: true };
        let mut bytes = 0;
        for entry in all {
            if !passes(states_filter, entry.state) || !passes(types_filter, entry.group_type) {
                continue;
            }
            bytes += ENTRY_BYTES + size::text(entry.id) + entry.id.len();
            if bytes > self.bytes_max {
                listed.is_complete = false;
                break;
            }
            listed.groups.push(ListedGroup {
                group_id: entry.id.to_owned(),
                protocol_type: entry.protocol_type.to_owned(),
                group_state: entry.state.to_owned(),
                group_type: entry.group_type.to_owned(),
            });
        }
        listed.groups.sort_unstable_by(|a, b| a.group_id.cmp(&b.group_id));
        listed.groups.shrink_to_fit();
        listed
    }
}

impl GroupShard {
    /// The ids of all groups, the awake ones first.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &str> {
        let awake = self.groups.keys().chain(self.consumers.keys());
        let awake = awake.chain(self.shares.keys()).chain(self.streams.keys());
        awake.map(String::as_str).chain(self.all_dormant().map(|(id, _)| id))
    }

    fn entry<'a>(&'a self, id: &'a str) -> Option<Entry<'a>> {
        let of_type =
            |group_type, state| Entry { id, group_type, protocol_type: group_type, state };
        Some(if let Some(group) = self.groups.get(id) {
            Entry {
                protocol_type: group.protocol_type(),
                ..of_type("classic", group.state().name())
            }
        } else if let Some(group) = self.consumers.get(id) {
            of_type("consumer", group.state.name())
        } else if let Some(group) = self.shares.get(id) {
            of_type("share", group.state.name())
        } else if let Some(group) = self.streams.get(id) {
            of_type("streams", group.state.name())
        } else {
            let dormant = self.dormant(id)?;
            Entry {
                protocol_type: dormant.protocol_type(),
                ..of_type(dormant.group_type(), "Empty")
            }
        })
    }
}
