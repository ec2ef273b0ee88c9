//! Explains the errors that keep a member out of its group until its settings change.

use kalda_extensions::events::{Actor, Event, Kind, Subject, short, some_of};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::join_group::JoinGroupRequest;

use crate::request::Caller;
use crate::shard::GroupShard;

const TWIN_REMEDY: &str = "Give each instance its own group.instance.id, and stop an instance before its successor starts.";

/// A request of a member, and the error of its response.
#[derive(Clone, Copy)]
pub(crate) struct Refused<'a> {
    pub(crate) group: &'a str,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) error: ErrorCode,
    pub(crate) caller: &'a Caller,
}

impl GroupShard {
    /// `message` is that of the response.
    pub(crate) fn explain(&mut self, refused: Refused<'_>, message: Option<&str>) {
        let (text, remedy) = match (refused.error, message) {
            (ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId, _) => {
                let instance_id = refused.instance_id.unwrap_or_default();
                (twin(self.holder(refused.group, instance_id), instance_id), TWIN_REMEDY)
            }
            (ErrorCode::GroupMaxSizeReached, _) => (
                "cannot join, because the group is full".to_owned(),
                "Run fewer members, or raise group.max.size and group.consumer.max.size in the brokers.",
            ),
            (ErrorCode::UnsupportedAssignor, Some(message)) => (
                format!("cannot join: {}", message.trim_end_matches('.')),
                "Change group.remote.assignor in the consumer, or group.consumer.assignors in the brokers.",
            ),
            _ => return,
        };
        self.note_refusal(refused, &text, remedy);
    }

    /// Explains the response to a JoinGroup request.
    pub(crate) fn explain_join(
        &mut self,
        request: &JoinGroupRequest,
        error: ErrorCode,
        caller: &Caller,
    ) {
        let (group, instance_id) = (&*request.group_id, request.group_instance_id.as_deref());
        let refused = Refused { group, instance_id, error, caller };
        match error {
            ErrorCode::InvalidSessionTimeout => {
                let (min, max) =
                    (self.settings.min_session_timeout_ms, self.settings.max_session_timeout_ms);
                let text =
                    format!("cannot join with session.timeout.ms={}", request.session_timeout_ms);
                let remedy = format!(
                    "Choose {min} to {max}, which are the brokers' group.min.session.timeout.ms and group.max.session.timeout.ms."
                );
                self.note_refusal(refused, &text, &remedy);
            }
            ErrorCode::InconsistentGroupProtocol => {
                let (text, remedy) = self.inconsistency(request);
                self.note_refusal(refused, &text, remedy);
            }
            _ => self.explain(refused, None),
        }
    }

    fn inconsistency(&self, request: &JoinGroupRequest) -> (String, &'static str) {
        let offered = |name: &str| request.protocols.iter().any(|offer| offer.name == name);
        let group = self.groups.get(&request.group_id);
        let mut offers = group
            .filter(|group| group.protocol_type() == request.protocol_type)
            .into_iter()
            .flat_map(|group| group.offers());
        let Some((member, theirs)) =
            offers.find(|(_, theirs)| !theirs.iter().any(|(name, _)| offered(name)))
        else {
            let text = "cannot join, because the members of the group use another protocol or other assignors";
            return (text.to_owned(), "Give this application its own group.id.");
        };
        let own = some_of(request.protocols.iter().map(|offer| short(&offer.name)));
        let theirs = some_of(theirs.iter().map(|(name, _)| short(name)));
        (
            format!("cannot join with the assignors {own}, because {member} has only {theirs}"),
            "All members need a common assignor in partition.assignment.strategy.",
        )
    }

    fn holder(&self, group: &str, instance_id: &str) -> Option<Actor> {
        match self.consumers.get(group) {
            Some(group) => group.actor(group.state.instance(instance_id)?),
            None => self.groups.get(group)?.holder(instance_id),
        }
    }

    fn note_refusal(&mut self, refused: Refused<'_>, text: &str, remedy: &str) {
        let subject = Subject::Group(refused.group.to_owned());
        let event = Event::new(Kind::MemberRefused, subject, refused.error.name(), text);
        self.rebalances.events.push(event.by(refused.caller.actor()).advising(remedy));
    }
}

/// The event for a member that waited for a response when `holder` took its instance id.
pub(crate) fn fenced(group: &str, instance_id: &str, member: Actor, holder: Actor) -> Event {
    let (subject, cause) = (Subject::Group(group.to_owned()), ErrorCode::FencedInstanceId.name());
    let event = Event::new(Kind::MemberRefused, subject, cause, &twin(Some(holder), instance_id));
    event.by(member).advising(TWIN_REMEDY)
}

fn twin(holder: Option<Actor>, instance_id: &str) -> String {
    let holder = holder.map_or("another member".to_owned(), |holder| holder.to_string());
    format!(
        "is refused, because {holder} has the same group.instance.id \"{}\"",
        short(instance_id)
    )
}
