//! Mirrors between two brokers in this process.

use kalda_backup::mirror::{self, Clusters, Plan, Scope, StartOptions, SwitchOptions, Switched};
use kalda_client::ErrorCode;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};

use super::*;

struct Pair {
    source: Cluster,
    target: Cluster,
}

impl Pair {
    /// The source has a topic `t` with these records.
    async fn new(words: &str) -> Self {
        let (source, target) = (Cluster::start(&[]).await, Cluster::start(&[]).await);
        source.create("t", 1, &[("retention.ms", "-1")]).await;
        write(&source.producer(), "t", words).await;
        Self { source, target }
    }

    fn clusters(&self) -> Clusters<'_> {
        Clusters { source: &self.source.admin, target: &self.target.admin }
    }

    async fn start(&self) -> Result<Vec<String>, Error> {
        let plan = Plan { servers: self.source.broker.bootstrap_servers(), ..Plan::default() };
        mirror::start(self.clusters(), StartOptions { plan, is_dry_run: false }, &drop).await
    }

    async fn reaches(&self, topic: &str, end: i64) {
        let wanted = [(first(topic), OffsetSpec::Latest)].into();
        until(async || {
            let listed = self.target.admin.list_offsets(&wanted).await.unwrap();
            listed[&first(topic)].as_ref().is_ok_and(|it| it.offset.unwrap().0 == end)
        })
        .await;
    }

    async fn reports(&self, text: &str) {
        until(async || {
            format!("{:?}", mirror::status(&self.target.admin).await.unwrap()).contains(text)
        })
        .await;
    }

    async fn switch(&self, scope: Scope, timeout_s: u64) -> Result<Switched, Error> {
        let timeout = Duration::from_secs(timeout_s);
        let options = SwitchOptions { scope, quiet: Duration::ZERO, timeout };
        mirror::switch(&self.target.admin, Some(&self.source.admin), &options, &drop).await
    }

    async fn differences(&self) -> Vec<String> {
        let plan = Plan::read(&self.target.admin).await.unwrap().unwrap();
        mirror::verify(self.clusters(), &plan, &drop).await.unwrap().differences
    }
}

async fn until(holds: impl AsyncFn() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.expect("it comes to hold");
}

#[tokio::test]
async fn only_the_mirror_writes_until_the_switch() {
    let pair = Pair::new("a b").await;
    // The target has given out the producer ids that the source uses.
    pair.target.create("own", 1, &[]).await;
    write(&pair.target.producer(), "own", "x").await;
    pair.source.commit("g", "t", 1).await;
    assert_eq!(pair.start().await.unwrap(), ["t"]);
    pair.reaches("t", 2).await;

    let early = pair.target.transaction("early").await;
    let refused = early.send(record("t", "early")).await.unwrap().await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::PolicyViolation));
    early.abort_transaction().await.unwrap();
    // This waits for the marker of the abort.
    drop(pair.target.transaction("early").await);

    let open = pair.source.transaction("open").await;
    write(&open, "t", "c").await;
    pair.reaches("t", 3).await;
    until(async || pair.target.committed("g", "t").await == Some(1)).await;
    let refused = pair.switch(Scope::All, 0).await.unwrap_err().to_string();
    assert!(refused.contains("t-0 has an open transaction"), "{refused}");
    open.commit_transaction().await.unwrap();
    pair.reaches("t", 4).await;
    assert_eq!(pair.differences().await, [""; 0]);

    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(pair.target.read("t").await, pair.source.read("t").await);
    assert_eq!(pair.target.committed("g", "t").await, Some(1));
    write(&pair.target.producer(), "t", "d").await;
    assert_eq!(pair.target.values("t").await, "a b c d");
    let settings = pair.target.admin.describe_configs(&ConfigResource::topic("t")).await.unwrap();
    assert!(!settings.iter().any(|it| it.name.starts_with("mirror.")));
}

#[tokio::test]
async fn changes_are_followed_and_what_is_switched_is_left_alone() {
    let mut pair = Pair::new("a b c").await;
    pair.start().await.unwrap();
    pair.reaches("t", 3).await;
    pair.target.broker.crash().await;
    let source = &pair.source;
    source.create("new", 1, &[]).await;
    write(&source.producer(), "new", "n m").await;
    source.admin.create_partitions("t", 2, &[]).await.unwrap();
    source.admin.delete_records(&first("t"), 1).await.unwrap();
    let unset = ConfigChange { name: "retention.ms".into(), value: None, op: AlterOp::Delete };
    source.admin.alter_configs(&ConfigResource::topic("t"), &[unset]).await.unwrap();
    for (group, topic) in [("early, 100%", "t"), ("g", "new"), ("g", "t")] {
        source.commit(group, topic, 1).await;
    }
    pair.reaches("new", 2).await;
    until(async || pair.differences().await.is_empty()).await;
    until(async || pair.target.offset("t", OffsetSpec::Earliest).await == 1).await;

    pair.switch(Scope::Groups(vec!["early, 100%".into()]), 60).await.unwrap();
    pair.switch(Scope::Topics(vec!["new".into()]), 60).await.unwrap();
    write(&pair.target.producer(), "new", "here").await;
    pair.target.commit("early, 100%", "t", 3).await;
    pair.target.commit("g", "new", 3).await;
    // The second commit shows that a whole round has passed.
    for offset in [2, 3] {
        source.commit("g", "t", offset).await;
        until(async || pair.target.committed("g", "t").await == Some(offset)).await;
    }
    assert_eq!(pair.target.committed("early, 100%", "t").await, Some(3));
    assert_eq!(pair.target.committed("g", "new").await, Some(3));
    assert_eq!(pair.target.values("new").await, "n m here");
}

#[tokio::test]
async fn a_source_that_loses_or_replaces_records_is_not_continued() {
    let mut pair = Pair::new("a").await;
    pair.source.broker.save();
    write(&pair.source.producer(), "t", "b").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.source.broker.crash_to_saved().await;
    write(&pair.source.producer(), "t", "x y").await;
    pair.reports("other records before offset 2").await;
    assert_eq!(pair.differences().await, ["t-0: the records at offset 1 differ"]);
    assert!(pair.switch(Scope::All, 0).await.is_err());

    pair.source.admin.delete_topic("t").await.unwrap();
    pair.reports("the source has deleted it or").await;
    pair.source.create("t", 1, &[]).await;
    write(&pair.source.producer(), "t", "p q r").await;
    pair.reports("created it again").await;
    assert_eq!(pair.target.values("t").await, "a b");
    pair.target.admin.delete_topic("t").await.unwrap();
    pair.reaches("t", 3).await;
    assert_eq!(pair.target.values("t").await, "p q r");
}

#[tokio::test]
async fn a_forced_switch_aborts_open_transactions_and_a_mirror_leads_back() {
    let mut pair = Pair::new("a").await;
    let open = pair.source.transaction("open").await;
    write(&open, "t", "lost").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.source.broker.stop().await;
    let options =
        SwitchOptions { scope: Scope::All, quiet: Duration::ZERO, timeout: Duration::ZERO };
    let switched = mirror::switch(&pair.target.admin, None, &options, &drop).await.unwrap();
    assert_eq!(switched, Switched { topics: vec!["t".into()], aborted: 1 });
    write(&pair.target.producer(), "t", "b").await;

    pair.source.broker.restart().await;
    let back = Pair { source: pair.target, target: pair.source };
    let refused = back.start().await.unwrap_err().to_string();
    assert!(refused.contains("t: this cluster has such a topic"), "{refused}");
    back.target.admin.delete_topic("t").await.unwrap();
    back.start().await.unwrap();
    back.switch(Scope::All, 60).await.unwrap();
    assert_eq!(back.target.values("t").await, "a b");
}

#[tokio::test]
async fn a_second_source_is_refused_and_a_backup_restores_no_mirror() {
    let pair = Pair::new("a").await;
    pair.start().await.unwrap();
    pair.reaches("t", 1).await;
    let second = Pair { source: Cluster::start(&[]).await, target: pair.target };
    assert!(second.start().await.unwrap_err().to_string().contains("already"));

    let bucket = MemoryBucket::default();
    second.target.save(&bucket).await.unwrap();
    second.source.restore(&bucket, &RestoreOptions::default()).await.unwrap();
    assert_eq!(Plan::read(&second.source.admin).await.unwrap(), None);
    write(&second.source.producer(), "t", "b").await;
}
