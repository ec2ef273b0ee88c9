//! Fetch sessions (KIP-227): a leader remembers the partitions of the last fetch, and the next
//! request contains only those that changed.
//!
//! Pure. The fetcher passes each request and the session id of its response.

use std::collections::BTreeMap;

use kalda_model::{CollectTree as _, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

/// With fewer partitions a complete request costs the broker less than a session.
const PARTITIONS_MIN: usize = 10;
/// The epoch of a request without a session.
const WITHOUT: i32 = -1;

/// A partition with the name and the id of its topic. A topic that was created again has another id.
type Key = (String, Uuid, i32);

/// The session with one leader; without an id there is none yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    id: i32,
    /// The epoch of the next request. 0 creates a session.
    epoch: i32,
    /// What the leader remembers.
    known: BTreeMap<Key, FetchPartition>,
}

/// Whether an error concerns the session, and not the fetch.
pub(super) fn is_of_session(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::FetchSessionIdNotFound
                | ErrorCode::InvalidFetchSessionEpoch
                | ErrorCode::FetchSessionTopicIdError
        )
    )
}

impl Session {
    /// Removes from a complete request what the leader remembers, and names what it must forget.
    pub(super) fn reduce(&mut self, request: &mut FetchRequest) {
        let topics = std::mem::take(&mut request.topics);
        let partitions = topics.into_iter().flat_map(|topic| {
            let key = move |index| (topic.topic.clone(), topic.topic_id, index);
            topic.partitions.into_iter().map(move |it| (key(it.partition), it))
        });
        let wanted: BTreeMap<Key, FetchPartition> = partitions.collect_tree();
        let is_new = self.id == 0;
        if is_new && wanted.len() < PARTITIONS_MIN {
            request.session_epoch = WITHOUT;
            request.topics = by_topic(wanted.iter());
            return;
        }
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        let has_changed = |(key, at): &(&Key, &FetchPartition)| self.known.get(*key) != Some(*at);
        request.topics = by_topic(wanted.iter().filter(|it| is_new || has_changed(it)));
        if !is_new {
            let forgotten = self.known.keys().filter(|key| !wanted.contains_key(*key));
            request.forgotten_topics_data = forgotten
                .map(|(topic, topic_id, index)| ForgottenTopic {
                    topic: topic.clone(),
                    topic_id: *topic_id,
                    partitions: vec![*index],
                })
                .collect();
        }
        self.known = wanted;
    }

    /// The leader has handled the request. It returns no id if it has no room for the session.
    pub(super) fn on_response(&mut self, id: i32) {
        match id {
            0 => *self = Self::default(),
            id => (self.id, self.epoch) = (id, self.epoch.checked_add(1).unwrap_or(1)),
        }
    }
}

fn by_topic<'a>(
    partitions: impl Iterator<Item = (&'a Key, &'a FetchPartition)>,
) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ((topic, topic_id, _), partition) in partitions {
        match topics.last_mut() {
            Some(last) if last.topic == *topic && last.topic_id == *topic_id => {
                last.partitions.push(partition.clone());
            }
            _ => topics.push(FetchTopic {
                topic: topic.clone(),
                topic_id: *topic_id,
                partitions: vec![partition.clone()],
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A complete request for partitions `0..count`, of which the first has this offset.
    fn request(count: i32, offset: i64) -> FetchRequest {
        let partition = |index| FetchPartition {
            partition: index,
            fetch_offset: if index == 0 { offset } else { 0 },
            ..FetchPartition::default()
        };
        let partitions = (0..count).map(partition).collect();
        let topics = vec![FetchTopic { topic: "t".to_owned(), topic_id: Uuid(1), partitions }];
        FetchRequest { topics, ..FetchRequest::default() }
    }

    fn reduced(session: &mut Session, mut request: FetchRequest) -> (i32, i32, Vec<i32>, Vec<i32>) {
        session.reduce(&mut request);
        let sent = request.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions);
        let sent = sent.map(|it| it.partition).collect();
        (request.session_id, request.session_epoch, sent, forgotten.copied().collect())
    }

    #[test]
    fn only_changes_are_sent_within_a_session() {
        let mut session = Session::default();
        assert_eq!(reduced(&mut session, request(12, 0)), (0, 0, (0..12).collect(), vec![]));
        session.on_response(7);
        assert_eq!(reduced(&mut session, request(12, 5)), (7, 1, vec![0], vec![]));
        session.on_response(7);
        assert_eq!(reduced(&mut session, request(10, 5)), (7, 2, vec![], vec![10, 11]));
        session.on_response(7);
        assert_eq!(reduced(&mut session, request(11, 5)), (7, 3, vec![10], vec![]));
        // The leader has dropped the session.
        session.on_response(0);
        assert_eq!(reduced(&mut session, request(10, 5)), (0, 0, (0..10).collect(), vec![]));
    }

    #[test]
    fn a_topic_that_was_created_again_is_another_one() {
        let mut session = Session::default();
        reduced(&mut session, request(10, 0));
        session.on_response(7);
        let mut again = request(10, 0);
        again.topics[0].topic_id = Uuid(2);
        let all: Vec<i32> = (0..10).collect();
        assert_eq!(reduced(&mut session, again), (7, 1, all.clone(), all));
    }

    #[test]
    fn few_partitions_need_no_session() {
        let mut session = Session::default();
        for _ in 0..2 {
            assert_eq!(reduced(&mut session, request(2, 0)), (0, WITHOUT, vec![0, 1], vec![]));
            session.on_response(0);
        }
    }
}
