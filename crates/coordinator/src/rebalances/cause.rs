//! Why a group rebalances, and the words for that. The protocols report a [`Cause`] with their decision.

use kalda_extensions::events::trouble::{LEFT, REJOINED, SILENT, SUBSCRIBED};
use kalda_extensions::events::{Actor, Event, Kind, Subject, short, span};
use kalda_model::MonotonicMs;

use crate::request::Caller;

/// How the Java client explains a LeaveGroup request after `max.poll.interval.ms` (KIP-800).
const JAVA_POLL_TIMEOUT: &str = "consumer poll timeout has expired";
const POLL_REMEDY: &str = "Lower max.poll.records or raise max.poll.interval.ms in the consumer, or speed up its handler.";

/// A reason for one group.
#[derive(Debug)]
pub(crate) struct Cause {
    pub(crate) group: String,
    /// The member, if a timer has removed it. Otherwise the sender of the request is the actor.
    pub(crate) member: Option<Actor>,
    pub(crate) reason: Reason,
}

/// What starts a rebalance, or prolongs it. `interval_ms` is the member's `max.poll.interval.ms`.
#[derive(Clone, Debug)]
pub(crate) enum Reason {
    Joined,
    /// `said` is the client's own reason.
    Left {
        said: Option<String>,
        interval_ms: i32,
    },
    Subscribed,
    Rejoined {
        said: Option<String>,
    },
    /// A static member has come back with other assignors, or in the middle of a rebalance.
    Restarted,
    /// An operator has removed members.
    Evicted,
    Seek,
    Topics,
    /// A member of a streams group has restored the state of a task.
    WarmedUp,
    AppendFailed,
    Silent {
        timeout_ms: i32,
        setting: &'static str,
        is_static: bool,
    },
    /// The member has not done its part in a rebalance.
    Late {
        interval_ms: i32,
    },
    /// The member has said so.
    PollTimeout {
        interval_ms: i32,
    },
    /// The member has left without a reason, and joins again over the same connection.
    Returned {
        interval_ms: i32,
        away_ms: i64,
    },
}

/// The event for a static member that takes its own place again. After a restart, it would have a new connection.
pub(crate) fn resumed(
    group: &str,
    caller: &Caller,
    interval_ms: i32,
    now_ms: MonotonicMs,
) -> Option<Event> {
    (now_ms - caller.connected_ms >= interval_ms.into()).then(|| {
        let text = format!(
            "has joined again without a restart, so it has probably not polled within max.poll.interval.ms ({})",
            span(interval_ms.into())
        );
        let event = Event::new(Kind::MemberRemoved, Subject::Group(group.to_owned()), "poll-timeout", &text);
        event.by(caller.actor()).advising(POLL_REMEDY)
    })
}

impl Reason {
    pub(crate) fn left(said: Option<&str>, interval_ms: i32) -> Self {
        match said.filter(|said| !said.is_empty()) {
            Some(said) if said.starts_with(JAVA_POLL_TIMEOUT) => Self::PollTimeout { interval_ms },
            said => Self::Left { said: said.map(short), interval_ms },
        }
    }

    pub(crate) fn rejoined(said: Option<&str>) -> Self {
        Self::Rejoined { said: said.filter(|said| !said.is_empty()).map(short) }
    }

    /// The event for a member that this reason has cost its place.
    pub(super) fn removal(&self, group: &str, actor: Option<&Actor>) -> Option<Event> {
        let remedy = match self {
            Self::Silent { .. } if actor.is_some_and(Actor::is_of_streams) => {
                "Its process was killed, paused or cut off, or was closed: Kafka Streams leaves its group only if close() is told to."
            }
            Self::Silent { is_static: false, setting, .. } => &format!(
                "Its process was killed, paused or cut off, or did not close its consumer. If it only pauses, raise {setting}."
            ),
            Self::Silent { is_static: true, setting, .. } => &format!(
                "Its process was stopped or cut off, or has exceeded max.poll.interval.ms. If it only restarts or pauses, raise {setting}."
            ),
            Self::Late { .. } | Self::PollTimeout { .. } | Self::Returned { .. } => POLL_REMEDY,
            _ => return None,
        };
        Some(self.event(Kind::MemberRemoved, group, actor).advising(remedy))
    }

    pub(super) fn event(&self, kind: Kind, group: &str, actor: Option<&Actor>) -> Event {
        let (cause, text) = self.words();
        let event = Event::new(kind, Subject::Group(group.to_owned()), cause, &text);
        match actor.filter(|_| !matches!(self, Self::Topics | Self::AppendFailed)) {
            Some(actor) => event.by(actor.clone()),
            None => event,
        }
    }

    fn words(&self) -> (&'static str, String) {
        let with = |deed: &str, said: &Option<String>| match said {
            Some(said) => format!("{deed}, saying \"{said}\""),
            None => deed.to_owned(),
        };
        let interval = |ms: &i32| format!("max.poll.interval.ms ({})", span((*ms).into()));
        match self {
            Self::Joined => ("joined", "joined".into()),
            Self::Left { said, .. } => (LEFT, with("left", said)),
            Self::Subscribed => (SUBSCRIBED, "changed its subscription or its assignor".into()),
            Self::Rejoined { said } => (REJOINED, with("asked for a rebalance", said)),
            Self::Restarted => {
                ("restarted", "replaced the member with its group.instance.id".into())
            }
            Self::Evicted => ("evicted", "removed a member".into()),
            Self::Seek => ("seek", "moved the offsets of the group".into()),
            Self::Topics => ("topics", "the subscribed topics or their partitions changed".into()),
            Self::WarmedUp => ("warmed-up", "has restored the state of a task".into()),
            Self::AppendFailed => {
                ("not-stored", "the coordinator could not store the assignment".into())
            }
            Self::Silent { timeout_ms, setting, .. } => {
                let timeout = span((*timeout_ms).into());
                (SILENT, format!("sent no heartbeat within {setting} ({timeout})"))
            }
            Self::Late { interval_ms } => (
                "rebalance-timeout",
                format!("did not take part in a rebalance within {}", interval(interval_ms)),
            ),
            Self::PollTimeout { interval_ms } => (
                "poll-timeout",
                format!("left, because it did not poll within {}", interval(interval_ms)),
            ),
            Self::Returned { interval_ms, away_ms } => (
                "poll-timeout",
                format!(
                    "left without closing and came back {} later, so it has probably not polled within {}",
                    span(*away_ms),
                    interval(interval_ms)
                ),
            ),
        }
    }
}
