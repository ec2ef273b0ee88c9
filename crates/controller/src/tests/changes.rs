//! The history of changes is bounded, and has no secrets.

use kalda_extensions::state::change::{Author, ENTRIES_MAX, Entry, Kind};
use kalda_metadata::ConfigResource;
use kalda_metadata::Notes;
use kalda_model::BrokerId;
use kalda_protocol::messages::create_topics::CreateTopicsRequest;
use kalda_protocol::stored::metadata::MetadataRecord;

use super::cluster::{Cluster, topic};
use crate::internal_topics::setting;

impl Cluster {
    fn commit_with_history(&mut self, mut records: Vec<MetadataRecord>) {
        let author = || Author::new("User:anna", String::new(), 1);
        records.extend(self.controller().history_of(&records, author));
        self.replay(&records);
    }

    fn history(&self, kind: Kind) -> Vec<String> {
        let stored = kind.stored(self.image.configs.of(&Notes::General.resource()).unwrap());
        stored.map(|(_, text)| Entry::parse(text).unwrap().change.text).collect()
    }
}

#[test]
fn many_topics_push_out_only_older_changes_of_topics() {
    let mut cluster = Cluster::with_brokers(1);
    let broker = ConfigResource::broker(BrokerId(1));
    let change = |(name, value): (&str, &str)| setting(&broker, name.to_owned(), value.to_owned());
    let secrets = [
        ("listener.name.a.ssl.key.password", "secret"),
        ("backup.url", "https://me:secret@store/a"),
        ("log.retention.ms", "7"),
    ];
    cluster.commit_with_history(secrets.map(change).into());
    for round in 0..3 {
        let topics = (0..150).map(|number| topic(&format!("t{round}-{number}"), 1, 1)).collect();
        let request = CreateTopicsRequest { topics, ..Default::default() };
        cluster.commit_with_history(cluster.controller().create_topics(&request).records);
    }
    let topics = cluster.history(Kind::Topics);
    assert_eq!(topics.len(), ENTRIES_MAX);
    assert!(topics[0].starts_with("created the topic t1-"), "{}", topics[0]);
    assert_eq!(topics[ENTRIES_MAX - 1], "made 51 more changes in the same request");
    assert_eq!(
        cluster.history(Kind::Settings),
        [
            "changed broker 1: listener.name.a.ssl.key.password (default) -> (hidden), backup.url (default) -> (hidden), log.retention.ms (default) -> 7"
        ]
    );
}
