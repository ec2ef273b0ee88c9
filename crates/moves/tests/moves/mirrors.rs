//! Mirrors between two brokers in this process.

mod authority;
mod losses;
mod overtaken;

use kalda_client::ErrorCode;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};
use kalda_moves::mirror::{
    self, Clusters, MirrorPlan, Scope, StartOptions, SwitchOptions, Switched,
};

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
        self.start_with(MirrorPlan::default()).await
    }

    async fn start_with(&self, plan: MirrorPlan) -> Result<Vec<String>, Error> {
        let plan = MirrorPlan { servers: self.source.broker.bootstrap_servers(), ..plan };
        mirror::start(self.clusters(), StartOptions { plan, is_dry_run: false }, &drop).await
    }

    async fn reaches(&self, topic: &str, end: i64) {
        reaches(&self.target, topic, end).await;
    }

    async fn reports(&self, text: &str) {
        until(async || {
            format!("{:?}", mirror::status(&self.target.admin).await.unwrap()).contains(text)
        })
        .await;
    }

    async fn switch(&self, scope: Scope, timeout_s: u64) -> Result<Switched, Error> {
        let timeout = Duration::from_secs(timeout_s);
        let options = SwitchOptions { scope, quiet: Duration::ZERO, timeout, is_fenced: false };
        mirror::switch(&self.target.admin, Some(&self.source.admin), &options, &drop).await
    }

    async fn force(&self) -> Switched {
        let (quiet, timeout) = (Duration::ZERO, Duration::ZERO);
        let options = SwitchOptions { scope: Scope::All, quiet, timeout, is_fenced: false };
        mirror::switch(&self.target.admin, None, &options, &drop).await.unwrap()
    }

    /// Waits for a whole round of the broker. A new topic lets it compare the rights too.
    async fn compares(&self, new_topic: &str) {
        self.source.create(new_topic, 1, &[]).await;
        self.reports(&format!("name: {new_topic:?}")).await;
    }

    async fn differences(&self) -> Vec<String> {
        let plan = MirrorPlan::read(&self.target.admin).await.unwrap().unwrap();
        mirror::verify(self.clusters(), &plan, &drop).await.unwrap().differences
    }
}

pub(super) async fn reaches(cluster: &Cluster, topic: &str, end: i64) {
    let wanted = [(first(topic), OffsetSpec::Latest)].into();
    until(async || {
        let listed = cluster.admin.list_offsets(&wanted).await.unwrap();
        listed[&first(topic)].as_ref().is_ok_and(|it| it.offset.unwrap().0 == end)
    })
    .await;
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
    let protection = ConfigChange {
        name: "deletion.protection".into(),
        value: Some("true".into()),
        op: AlterOp::Set,
    };
    pair.source.admin.alter_configs(&ConfigResource::topic("t"), &[protection]).await.unwrap();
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
    let refused = pair.target.admin.delete_topic("t").await.unwrap_err();
    assert!(refused.to_string().contains("is protected"), "{refused}");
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
    let options = SwitchOptions {
        scope: Scope::All,
        quiet: Duration::ZERO,
        timeout: Duration::ZERO,
        is_fenced: false,
    };
    let switched = mirror::switch(&pair.target.admin, None, &options, &drop).await.unwrap();
    assert_eq!(switched, Switched { topics: vec!["t".into()], aborted: 1, losses: vec![] });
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
    assert_eq!(MirrorPlan::read(&second.source.admin).await.unwrap(), None);
    write(&second.source.producer(), "t", "b").await;
}

#[tokio::test]
async fn a_fence_holds_a_running_producer_and_is_removed_if_the_switch_fails() {
    let pair = Pair::new("a").await;
    pair.start().await.unwrap();
    let fenced = async |timeout| {
        let options =
            SwitchOptions { scope: Scope::All, quiet: Duration::ZERO, timeout, is_fenced: true };
        mirror::switch(&pair.target.admin, Some(&pair.source.admin), &options, &drop).await
    };
    let producer = pair.source.transaction("open").await;
    write(&producer, "t", "b").await;
    pair.reaches("t", 2).await;
    assert!(fenced(Duration::ZERO).await.unwrap_err().to_string().contains("open transaction"));
    write(&producer, "t", "c").await;
    producer.commit_transaction().await.unwrap();

    let (producer, written) = (pair.source.producer(), std::cell::Cell::new(0));
    let writing = async {
        loop {
            write(&producer, "t", "more").await;
            written.set(written.get() + 1);
        }
    };
    tokio::select! {
        () = writing => {}
        switched = fenced(Duration::from_secs(60)) => drop(switched.unwrap()),
    }
    assert!(written.get() > 0);
    assert_eq!(pair.target.read("t").await.len(), 3 + written.get());
    assert_eq!(pair.source.read("t").await.len(), 3 + written.get());
}

#[tokio::test]
async fn a_consumer_of_the_source_learns_where_the_copied_records_end() {
    use kalda_protocol::messages::offset_for_leader_epoch::*;

    let mut pair = Pair::new("a").await;
    pair.start().await.unwrap();
    pair.reaches("t", 1).await;
    pair.target.broker.restart().await;
    write(&pair.source.producer(), "t", "b c").await;
    pair.reaches("t", 3).await;
    let end_of = async |leader_epoch, current_leader_epoch| {
        let partitions =
            vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch }];
        let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions }];
        let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        let connection = pair.target.admin.random_connection().await.unwrap();
        let found = connection.call(&request).await.unwrap().topics.remove(0).partitions.remove(0);
        (found.error_code, found.end_offset)
    };
    let fenced = (ErrorCode::FencedLeaderEpoch.code(), -1);
    until(async || end_of(0, 999_999).await == fenced).await;
    assert_eq!([end_of(0, -1).await, end_of(7, -1).await], [(0, 3); 2]);
    pair.switch(Scope::All, 60).await.unwrap();
    write(&pair.target.producer(), "t", "d").await;
    assert_eq!(
        [end_of(0, -1).await, end_of(7, -1).await, end_of(1_000_000, -1).await],
        [(0, 3); 3]
    );
    assert_eq!(end_of(2_000_000, 2_000_000).await, (0, 4));
}

#[tokio::test]
async fn the_brokers_follow_acls_and_quotas_but_grant_no_right_on_the_cluster() {
    use kalda_client::admin::{Acl, AclFilter, Operation, Permission, QuotaPart, ResourceKind};

    let secured = super::restores::AUTHORIZER;
    let pair =
        Pair { source: Cluster::start(secured).await, target: Cluster::start(secured).await };
    let (source, target) = (&pair.source.admin, &pair.target.admin);
    let all = |kind, name| super::restores::acl(kind, name, Operation::All, Permission::Allow);
    let acls = async || target.describe_acls(&AclFilter::ANY).await.unwrap();
    let has = async |wanted: &[Acl]| {
        let found = acls().await;
        found.len() == wanted.len() && wanted.iter().all(|it| found.contains(it))
    };
    let entity = [(QuotaPart::ClientId, Some("app".to_owned()))].into();
    let set_rate = async |rate| {
        source.alter_client_quotas(&entity, &[("producer_byte_rate".into(), rate)]).await.unwrap()
    };
    let rate = async || {
        let parts = [(QuotaPart::ClientId, kalda_client::admin::QuotaMatch::Any)];
        target
            .describe_client_quotas(&parts)
            .await
            .unwrap()
            .into_iter()
            .flat_map(|it| it.1.into_values())
            .next()
    };
    target.create_acls(&[all(ResourceKind::Topic, "own")]).await.unwrap();
    pair.start().await.unwrap();

    source
        .create_acls(&[all(ResourceKind::Topic, "x"), all(ResourceKind::Cluster, "kafka-cluster")])
        .await
        .unwrap();
    set_rate(Some(5e6)).await;
    // A new topic lets the broker compare at once.
    pair.source.create("first", 1, &[]).await;
    until(async || {
        rate().await == Some(5e6)
            && has(&[all(ResourceKind::Topic, "own"), all(ResourceKind::Topic, "x")]).await
    })
    .await;

    source.delete_acls(&[AclFilter { name: Some("x".into()), ..AclFilter::ANY }]).await.unwrap();
    set_rate(None).await;
    pair.source.create("second", 1, &[]).await;
    until(async || rate().await.is_none() && has(&[all(ResourceKind::Topic, "own")]).await).await;
}

#[tokio::test]
async fn the_defaults_of_the_source_reach_a_mirror_and_a_restore() {
    let defaults = [
        ("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms", "86400000"),
        ("log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio", "0.9"),
        ("log.message.timestamp.after.max.ms", "message.timestamp.after.max.ms", "99999999"),
        ("log.roll.ms", "segment.ms", "1234567"),
        ("compression.zstd.level", "compression.zstd.level", "7"),
    ];
    let source = Cluster::start(&defaults.map(|it| (it.0, it.2))).await;
    source.create("t", 1, &[]).await;
    write(&source.producer(), "t", "a").await;
    let (pair, bucket) = (Pair { source, target: Cluster::start(&[]).await }, MemoryBucket::new());
    pair.source.save(&bucket).await.unwrap();
    pair.target.restore_as(&bucket, Point::Newest, "restored").await.unwrap();
    pair.start().await.unwrap();
    pair.reaches("t", 1).await;
    for (_, name, value) in defaults {
        let found = pair.target.admin.topic_config(&["restored".into(), "t".into()], name).await;
        assert_eq!(Vec::from_iter(found.unwrap().into_values()), [value; 2], "{name}");
    }
    assert_eq!(pair.differences().await, [""; 0]);
}

#[tokio::test]
async fn a_target_with_fewer_records_or_more_partitions_is_not_switched() {
    let pair = Pair::new("a b c").await;
    pair.start().await.unwrap();
    pair.reaches("t", 3).await;
    let is_named = async |text: &str| {
        assert!(pair.differences().await.concat().contains(text), "{text}");
        assert!(pair.switch(Scope::All, 0).await.unwrap_err().to_string().contains(text), "{text}");
        pair.reports(text).await;
    };
    pair.target.admin.delete_records(&first("t"), 2).await.unwrap();
    is_named("the offsets 0 to 1 are deleted here").await;
    pair.source.admin.delete_records(&first("t"), 2).await.unwrap();
    pair.target.admin.create_partitions("t", 2, &[]).await.unwrap();
    is_named("2 partitions here and 1 in the source").await;
    pair.source.admin.create_partitions("t", 2, &[]).await.unwrap();
    pair.switch(Scope::All, 60).await.unwrap();
}

#[tokio::test]
async fn retention_in_the_target_waits_for_the_source() {
    let target = Cluster::start(&[
        ("log.retention.check.interval.ms", "20"),
        ("log.initial.task.delay.ms", "0"),
    ])
    .await;
    let pair = Pair { source: Cluster::start(&[]).await, target };
    let expire = async |cluster: &Cluster, topic| {
        cluster.create(topic, 1, &[("retention.ms", "1000")]).await;
        let record = Record { timestamp: Some(1), ..record(topic, "old") };
        cluster.producer().send(record).await.unwrap().await.unwrap();
    };
    expire(&pair.source, "t").await;
    pair.start().await.unwrap();
    pair.reaches("t", 1).await;
    // The second deletion shows that a whole check has passed.
    for own in ["first", "second"] {
        expire(&pair.target, own).await;
        until(async || pair.target.offset(own, OffsetSpec::Earliest).await == 1).await;
    }
    assert_eq!(pair.target.values("t").await, "old");
    pair.switch(Scope::All, 60).await.unwrap();
    until(async || pair.target.offset("t", OffsetSpec::Earliest).await == 1).await;
}

#[tokio::test]
async fn compaction_explains_only_a_missing_record_that_is_old_and_replaced() {
    use kalda_moves::erase::{self, ErasureReport, Wanted};

    let pair = Pair::new("a").await;
    let settings = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000")];
    let topics = [
        ("replaced", Some(1), 0, ""),
        ("current", Some(1), 1, "the current value of its key"),
        ("young", None, 0, "min.compaction.lag.ms keeps it"),
    ];
    for (topic, timestamp, ..) in topics {
        pair.source.create(topic, 1, &settings).await;
        for key in ["k", "k", "other"] {
            let record = Record { timestamp, ..record(topic, "v").key(key) };
            pair.source.producer().send(record).await.unwrap().await.unwrap();
        }
    }
    pair.start().await.unwrap();
    for (topic, _, offset, text) in topics {
        pair.reaches(topic, 3).await;
        let (admin, wanted) = (&pair.target.admin, Wanted::Record { partition: 0, offset });
        let order = erase::prepare(admin, topic, wanted, &kalda_env::OsRng).await.unwrap();
        let mut report =
            ErasureReport::new(topic, erase::place(admin, topic, &order).await.unwrap());
        while !report.is_complete() {
            report.ask_all(admin).await.unwrap();
        }
        let found =
            pair.differences().await.into_iter().find(|it| it.starts_with(&format!("{topic}-0")));
        assert_eq!(
            found.as_ref().map(|it| it.contains(text)),
            (!text.is_empty()).then_some(true),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn a_share_group_that_has_got_no_record_yet_keeps_its_start() {
    let pair = Pair::new("before").await;
    pair.source.start_share_group("g", "t").await;
    write(&pair.source.producer(), "t", "a b").await;
    pair.start_with(MirrorPlan::default()).await.unwrap();
    pair.reaches("t", 3).await;
    pair.switch(Scope::All, 60).await.unwrap();
    let copied = pair.target.admin.list_share_group_offsets("g").await.unwrap();
    assert_eq!(copied[0].start_offset, Some(1));
}

#[tokio::test]
async fn a_queue_keeps_its_failed_waiting_and_finished_records() {
    let pair = Pair::new("a b c").await;
    pair.start_with(MirrorPlan::default()).await.unwrap();
    pair.source.work_queue().await;
    pair.switch(Scope::All, 60).await.unwrap();
    pair.target.check_queue("t").await;
}

#[tokio::test]
async fn the_groups_of_a_view_are_copied_or_named() {
    let pair = Pair::new("a b c").await;
    for view in ["both", "missing"] {
        pair.source.create(view, 1, &[("view.source", "t")]).await;
        pair.source.commit("g", view, 2).await;
    }
    pair.start_with(MirrorPlan { exclude: Some("both|missing".into()), ..MirrorPlan::default() })
        .await
        .unwrap();
    pair.reaches("t", 3).await;
    pair.target.create("both", 1, &[("view.source", "t")]).await;
    let (notes, timeout) = (parking_lot::Mutex::new(String::new()), Duration::from_secs(60));
    let options =
        SwitchOptions { scope: Scope::All, quiet: Duration::ZERO, timeout, is_fenced: false };
    let note = |text: String| notes.lock().push_str(&text);
    mirror::switch(&pair.target.admin, Some(&pair.source.admin), &options, &note).await.unwrap();
    assert_eq!(pair.target.committed("g", "both").await, Some(2));
    let notes = notes.into_inner();
    assert!(
        notes.contains("groups in missing are not copied") && !notes.contains("both"),
        "{notes}"
    );
}

#[tokio::test]
async fn an_acl_of_the_source_grants_nothing_on_a_topic_that_only_the_target_has() {
    use kalda_client::admin::{Acl, AclFilter, Operation, PatternKind, Permission, ResourceKind};

    let secured = [super::restores::AUTHORIZER, &[("super.users", "User:ANONYMOUS")]].concat();
    let pair =
        Pair { source: Cluster::start(&secured).await, target: Cluster::start(&secured).await };
    let allow = |name, operation| {
        super::restores::acl(ResourceKind::Topic, name, operation, Permission::Allow)
    };
    let prefixed = |name| Acl { pattern: PatternKind::Prefixed, ..allow(name, Operation::Read) };
    let names = async || {
        let acls = pair.target.admin.describe_acls(&AclFilter::ANY).await.unwrap();
        let mut names =
            Vec::from_iter(acls.iter().map(|it| format!("{:?} {}", it.operation, it.name)));
        names.sort();
        names.join(", ")
    };
    pair.source.create("t", 1, &[]).await;
    pair.target.create("town", 1, &[]).await;
    let acls = [allow("*", Operation::Delete), prefixed("to"), prefixed("u")];
    pair.source.admin.create_acls(&acls).await.unwrap();
    pair.start().await.unwrap();
    assert_eq!(names().await, "Delete @erase:t, Delete t, Read u");
    pair.source.create("top", 1, &[]).await;
    let all = "Delete @erase:t, Delete @erase:top, Delete t, Delete top, Read top, Read u";
    until(async || names().await == all).await;

    let wide = AclFilter { name: Some("*".into()), ..AclFilter::ANY };
    pair.source.admin.delete_acls(&[wide]).await.unwrap();
    pair.source.create("next", 1, &[]).await;
    until(async || names().await == "Read top, Read u").await;
}

#[tokio::test]
async fn the_first_problem_with_a_source_that_is_down_is_that_of_the_partition() {
    let mut pair = Pair::new("a").await;
    pair.start().await.unwrap();
    pair.reports("lag: Some(0)").await;
    pair.source.broker.stop().await;
    pair.reports("t: partition 0").await;
    assert_eq!(mirror::status(&pair.target.admin).await.unwrap().survey.topics[0].lag, None);
}

#[tokio::test]
async fn records_that_came_through_an_alias_are_restored_and_mirrored() {
    // A target that has given out producer ids moves those of the source.
    for has_producers in [false, true] {
        let (pair, bucket) = (Pair::new("a").await, MemoryBucket::new());
        pair.source.create("alias", 1, &[("view.source", "t")]).await;
        write(&pair.source.producer(), "alias", "b").await;
        let (committed, open) =
            (pair.source.transaction("committed").await, pair.source.transaction("open").await);
        for (topic, word) in [("alias", "c"), ("t", "d")] {
            write(&committed, topic, word).await;
            write(&open, topic, "lost").await;
        }
        committed.commit_transaction().await.unwrap();
        reaches(&pair.source, "t", 8).await;
        pair.source.save(&bucket).await.unwrap();
        if has_producers {
            pair.target.create("own", 1, &[]).await;
            write(&pair.target.producer(), "own", "x").await;
        }
        pair.start_with(MirrorPlan { exclude: Some("alias".into()), ..MirrorPlan::default() })
            .await
            .unwrap();
        pair.reaches("t", 8).await;
        assert_eq!(pair.differences().await, [""; 0]);
        let (quiet, timeout) = (Duration::ZERO, Duration::ZERO);
        let options = SwitchOptions { scope: Scope::All, quiet, timeout, is_fenced: false };
        mirror::switch(&pair.target.admin, None, &options, &drop).await.unwrap();
        pair.target.restore_as(&bucket, Point::Newest, "restored").await.unwrap();
        for topic in ["t", "restored"] {
            assert_eq!(pair.target.values(topic).await, "a b c d", "{topic}");
        }
    }
}
