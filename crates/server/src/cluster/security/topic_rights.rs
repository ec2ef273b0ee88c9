//! The topics that a client may describe, for the coordinator of its group. The coordinator uses
//! them as long as the client is a member, so they follow the metadata.

use std::sync::Arc;

use kalda_coordinator::TopicRights;

use super::AccessControl;
use crate::cluster::security::Caller;

#[derive(Debug)]
pub(crate) struct ClientTopicRights {
    access_control: Arc<AccessControl>,
    caller: Arc<Caller>,
}

impl ClientTopicRights {
    /// `None` if every client may do everything.
    pub(crate) fn of(
        access_control: &Arc<AccessControl>,
        caller: &Arc<Caller>,
    ) -> Option<Arc<dyn TopicRights>> {
        let (access_control, caller) = (Arc::clone(access_control), Arc::clone(caller));
        access_control.is_enabled().then(|| Arc::new(Self { access_control, caller }) as Arc<_>)
    }
}

impl TopicRights for ClientTopicRights {
    fn subject(&self) -> String {
        let Caller { principal, groups, address, .. } = &*self.caller;
        let principal = if groups.is_empty() {
            principal.to_string()
        } else {
            format!("{principal} {:?}", groups.names())
        };
        if self.access_control.depends_on_address() {
            format!("{principal} {address}")
        } else {
            principal
        }
    }

    fn allow(&self, topic: &str) -> bool {
        self.access_control.shows_topic(&self.caller, topic)
    }
}
