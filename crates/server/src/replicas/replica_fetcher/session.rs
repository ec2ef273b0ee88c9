//! The fetcher's side of its fetch session (KIP-227). It knows which fetch positions the leader
//! has, so that a request contains only the changes.

use std::collections::BTreeMap;

use kalda_partitions::hosted::ToFetch;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

use super::Key;

/// The epoch of the request that opens a session.
const INITIAL: i32 = 0;

/// The state of one session.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// 0 until the leader has assigned an id, or if it assigns none.
    id: i32,
    epoch: i32,
    /// The fetch position that the leader has for each partition, or gets with the next request.
    known: BTreeMap<Key, ToFetch>,
    /// The positions to send with the next request.
    changed: BTreeMap<Key, ToFetch>,
    forgotten: Vec<Key>,
}

impl Session {
    /// Sends all partitions with the next request. The leader then drops its state.
    pub(super) fn restart(&mut self) {
        self.epoch = INITIAL;
        self.known.clear();
        self.changed.clear();
        self.forgotten.clear();
    }

    /// Whether the next request contains all partitions.
    pub(super) fn is_new(&self) -> bool {
        self.epoch == INITIAL
    }

    /// Whether there are no partitions to fetch.
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Sets the fetch position of a partition.
    pub(super) fn ask(&mut self, key: Key, to_fetch: ToFetch) {
        if self.known.get(&key) != Some(&to_fetch) {
            self.known.insert(key, to_fetch);
            self.changed.insert(key, to_fetch);
        }
    }

    /// Removes a partition.
    pub(super) fn forget(&mut self, key: Key) {
        self.changed.remove(&key);
        if self.known.remove(&key).is_some() && !self.is_new() {
            self.forgotten.push(key);
        }
    }

    /// The fetch position in the last request.
    pub(super) fn asked(&self, key: Key) -> Option<&ToFetch> {
        self.known.get(&key)
    }

    /// Adds the changes to a request. `name` returns the name of a topic, for leaders that do not
    /// support ids.
    pub(super) fn fill(
        &mut self,
        request: &mut FetchRequest,
        max_bytes: i32,
        name: impl Fn(Key) -> String,
    ) {
        request.session_id = self.id;
        request.session_epoch = self.epoch;
        for (key, to_fetch) in std::mem::take(&mut self.changed) {
            let partition = FetchPartition {
                partition: key.1,
                current_leader_epoch: to_fetch.position.leader_epoch.0,
                fetch_offset: to_fetch.position.offset.0,
                last_fetched_epoch: to_fetch.position.last_fetched_epoch.0,
                log_start_offset: to_fetch.log_start.0,
                partition_max_bytes: if to_fetch.has_room { max_bytes } else { 0 },
                ..FetchPartition::default()
            };
            match request.topics.last_mut().filter(|topic| topic.topic_id == key.0) {
                Some(topic) => topic.partitions.push(partition),
                None => request.topics.push(FetchTopic {
                    topic: name(key),
                    topic_id: key.0,
                    partitions: vec![partition],
                }),
            }
        }
        // A partition that was removed and added again is already in the request, so it must not be
        // removed.
        let known = &self.known;
        self.forgotten.retain(|key| !known.contains_key(key));
        for key in std::mem::take(&mut self.forgotten) {
            request.forgotten_topics_data.push(ForgottenTopic {
                topic: name(key),
                topic_id: key.0,
                partitions: vec![key.1],
            });
        }
    }

    /// Handles a response with the session id `id`. 0 means that the leader has no session for this
    /// fetcher.
    pub(super) fn on_response(&mut self, id: i32) {
        if id == 0 {
            self.id = 0;
            return self.restart();
        }
        self.id = id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }

    /// Called when the leader has lost the session.
    pub(super) fn on_lost(&mut self) {
        self.id = 0;
        self.restart();
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid};
    use kalda_replication::FetchPosition;

    use super::*;

    const A: Key = (Uuid::from_bytes([1; 16]), 0);
    const B: Key = (Uuid::from_bytes([1; 16]), 1);

    fn at(offset: i64) -> ToFetch {
        let position = FetchPosition {
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(1),
            offset: Offset(offset),
            last_fetched_epoch: LeaderEpoch(1),
        };
        ToFetch { position, log_start: Offset(0), is_saving_start: false, has_room: true }
    }

    fn next(session: &mut Session) -> (i32, Vec<(i32, i64)>, usize) {
        let mut request = FetchRequest::default();
        session.fill(&mut request, 100, |_| "t".to_owned());
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let asked = partitions.map(|one| (one.partition, one.fetch_offset)).collect();
        (request.session_epoch, asked, request.forgotten_topics_data.len())
    }

    #[test]
    fn a_request_contains_only_changed_partitions() {
        let mut session = Session::default();
        session.ask(A, at(0));
        session.ask(B, at(0));
        assert_eq!(next(&mut session), (0, vec![(0, 0), (1, 0)], 0));
        session.on_response(7);
        session.ask(A, at(0));
        session.ask(B, at(5));
        assert_eq!(next(&mut session), (1, vec![(1, 5)], 0));
        session.on_response(7);
        session.forget(A);
        assert_eq!(next(&mut session), (2, vec![], 1));
        session.on_response(7);
        session.forget(B);
        session.ask(B, at(5));
        assert_eq!(
            next(&mut session),
            (3, vec![(1, 5)], 0),
            "not added and removed in one request"
        );
    }

    #[test]
    fn without_a_session_each_request_contains_all_partitions() {
        let mut session = Session::default();
        session.ask(A, at(0));
        next(&mut session);
        session.on_response(0);
        assert!(session.is_new() && session.is_empty());
        session.ask(A, at(0));
        assert_eq!(next(&mut session), (0, vec![(0, 0)], 0));
    }
}
