//! The clients behind transactional ids, so that a fence or a timeout can name them. Not logged.

use std::collections::BTreeMap;

use kalda_extensions::events::{Actor, Event, Kind, Subject, span};
use kalda_model::MonotonicMs;
use kalda_protocol::ErrorCode;

use crate::request::Caller;
use crate::size;

/// The most ids of a shard whose clients are known.
const IDS_MAX: usize = 500;
/// Two actors with names of the usual length.
const KNOWN_BYTES: usize = 400;

/// Who sends a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sender {
    /// A producer that has just started, and fences the earlier ones.
    NewProducer,
    /// A producer with an epoch.
    Producer,
    /// That producer, or the leader of a partition in its name.
    ProducerOrLeader,
}

#[derive(Debug, Default)]
pub(super) struct Producers {
    known: BTreeMap<String, Known>,
    bytes: usize,
    pub(super) events: Vec<Event>,
}

#[derive(Debug)]
struct Known {
    actor: Actor,
    /// Tells two clients with the same names apart.
    connected_ms: MonotonicMs,
    /// The client that it has fenced.
    previous: Option<Actor>,
    /// Whether the coordinator has fenced this client, and no other one has come since.
    has_timed_out: bool,
}

impl Producers {
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn forget(&mut self, id: &str) {
        self.take(id);
    }

    /// Called with the first outcome of each request.
    pub(super) fn on_request(
        &mut self,
        id: &str,
        sender: Sender,
        caller: &Caller,
        error: ErrorCode,
    ) {
        match (sender, error) {
            (_, ErrorCode::ProducerFenced) => self.on_fenced(id, sender, caller),
            (Sender::NewProducer, ErrorCode::None | ErrorCode::ConcurrentTransactions) => {
                self.introduce(id, caller)
            }
            // After a change of coordinators. With more ids than fit, that would cost each transaction an entry.
            (Sender::Producer, ErrorCode::None)
                if self.known.len() < IDS_MAX && !self.known.contains_key(id) =>
            {
                self.introduce(id, caller);
            }
            (_, ErrorCode::InvalidTransactionTimeout) => {
                let text = "is refused, because its transaction.timeout.ms is above the brokers' transaction.max.timeout.ms";
                let event = Event::new(Kind::ProducerRefused, subject(id), error.name(), text);
                self.events.push(
                    event
                        .by(caller.actor())
                        .advising("Lower the first setting, or raise the second."),
                );
            }
            _ => {}
        }
    }

    pub(super) fn on_timeout(&mut self, id: &str, timeout_ms: i32) {
        let actor = self.known.get_mut(id).map(|known| {
            known.has_timed_out = true;
            known.actor.clone()
        });
        let timeout = span(timeout_ms.into());
        let text = format!(
            "did not end its transaction within transaction.timeout.ms ({timeout}), so the coordinator has aborted it"
        );
        let event = Event::new(Kind::TransactionTimedOut, subject(id), "timeout", &text);
        self.events.push(event.by(actor.unwrap_or_default()).advising(
            "If the producer still runs, let it commit sooner, or raise transaction.timeout.ms.",
        ));
    }

    fn introduce(&mut self, id: &str, caller: &Caller) {
        let (actor, connected_ms) = (caller.actor(), caller.connected_ms);
        let previous = self.take(id).and_then(|known| {
            let is_retry = known.actor == actor && known.connected_ms == connected_ms;
            if is_retry { known.previous } else { Some(known.actor) }
        });
        if self.known.len() >= IDS_MAX
            && let Some(first) = self.known.keys().next().cloned()
        {
            self.forget(&first);
        }
        self.bytes += KNOWN_BYTES + size::text(id);
        self.known
            .insert(id.to_owned(), Known { actor, connected_ms, previous, has_timed_out: false });
    }

    fn take(&mut self, id: &str) -> Option<Known> {
        self.known.remove(id).inspect(|_| self.bytes -= KNOWN_BYTES + size::text(id))
    }

    fn on_fenced(&mut self, id: &str, sender: Sender, caller: &Caller) {
        let known = self.known.get(id);
        let text = match known {
            // The timeout has its own event.
            Some(known) if known.has_timed_out => return,
            Some(known) => format!("is fenced, because {} has started with the same transactional.id", known.actor),
            None => "is fenced: another producer has started with the same transactional.id, or its transaction has timed out".to_owned(),
        };
        let actor = match sender {
            Sender::ProducerOrLeader => {
                known.and_then(|known| known.previous.clone()).unwrap_or_default()
            }
            Sender::NewProducer | Sender::Producer => caller.actor(),
        };
        let event =
            Event::new(Kind::ProducerFenced, subject(id), ErrorCode::ProducerFenced.name(), &text);
        self.events
            .push(event.by(actor).advising("Give each running instance its own transactional.id."));
    }
}

fn subject(id: &str) -> Subject {
    Subject::Transaction(id.to_owned())
}
