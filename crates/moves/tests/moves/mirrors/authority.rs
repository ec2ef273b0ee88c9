//! What a mirror may change in the target, and whom it obeys.

use kalda_client::admin::{
    Acl, AclFilter, Operation, Permission, QuotaMatch, QuotaPart, ResourceKind,
};

use super::*;
use crate::restores::{AUTHORIZER, acl};

/// The source has an ACL for each of the topics `t`, `u` and `v`, and for the group `g`. The mirror has copied them.
async fn secured() -> Pair {
    let settings = [AUTHORIZER, &[("super.users", "User:ANONYMOUS")]].concat();
    let pair =
        Pair { source: Cluster::start(&settings).await, target: Cluster::start(&settings).await };
    for topic in ["t", "u", "v"] {
        pair.source.create(topic, 1, &[]).await;
    }
    pair.source.broker.save();
    let acls = [
        ("t", ResourceKind::Topic),
        ("u", ResourceKind::Topic),
        ("v", ResourceKind::Topic),
        ("g", ResourceKind::Group),
    ];
    let acls = acls.map(|(name, kind)| acl(kind, name, Operation::All, Permission::Allow));
    pair.source.admin.create_acls(&acls).await.unwrap();
    pair.start().await.unwrap();
    pair.reports("lag: Some(0)").await;
    pair
}

async fn acls(cluster: &Cluster) -> String {
    let text = |it: Acl| {
        format!("{}{}", if it.permission == Permission::Deny { "!" } else { "" }, it.name)
    };
    let all = cluster.admin.describe_acls(&AclFilter::ANY).await.unwrap();
    let mut names = Vec::from_iter(all.into_iter().map(text));
    names.sort();
    names.join(" ")
}

async fn revoke(cluster: &Cluster, name: &str) {
    cluster
        .admin
        .delete_acls(&[AclFilter { name: Some(name.into()), ..AclFilter::ANY }])
        .await
        .unwrap();
}

#[tokio::test]
async fn the_source_has_no_say_in_what_is_switched() {
    let pair = secured().await;
    pair.switch(Scope::Topics(vec!["t".into(), "v".into()]), 60).await.unwrap();
    pair.target.admin.delete_topic("v").await.unwrap();
    for name in ["t", "u", "g"] {
        revoke(&pair.source, name).await;
    }
    let denials = [ResourceKind::Topic, ResourceKind::Group]
        .map(|kind| acl(kind, "*", Operation::Read, Permission::Deny));
    pair.source.admin.create_acls(&denials).await.unwrap();
    pair.compares("w").await;
    pair.reports("3 of the ACLs and quotas no longer follow").await;
    assert_eq!(pair.switch(Scope::All, 60).await.unwrap().topics, ["u", "w"]);
    assert_eq!(acls(&pair.target).await, "!u !w g t v");
}

#[tokio::test]
async fn a_deleted_acl_stays_deleted_through_a_restart() {
    let mut pair = secured().await;
    revoke(&pair.target, "t").await;
    pair.target.broker.stop().await;
    revoke(&pair.source, "u").await;
    pair.target.broker.restart().await;
    pair.compares("w").await;
    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(acls(&pair.target).await, "g v");
}

#[tokio::test]
async fn a_source_that_has_gone_back_takes_no_acl_along() {
    let mut pair = secured().await;
    pair.source.broker.crash_to_saved().await;
    pair.compares("w").await;
    pair.reports("has gone back").await;
    assert!(pair.switch(Scope::All, 0).await.unwrap_err().to_string().contains("mirror accept"));
    assert_eq!(mirror::accept(&pair.target.admin).await.unwrap().len(), 1);
    pair.compares("x").await;
    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(acls(&pair.target).await, "g t u v");
}

#[tokio::test]
async fn no_acl_or_offset_is_removed_together_with_its_topic() {
    let pair = secured().await;
    pair.source.commit("g", "t", 0).await;
    until(async || pair.target.committed("g", "t").await == Some(0)).await;
    pair.source.admin.delete_topic("t").await.unwrap();
    revoke(&pair.source, "t").await;
    pair.compares("w").await;
    pair.reports("may have lost its disks").await;
    assert_eq!(acls(&pair.target).await, "g t u v");
    assert_eq!(pair.target.committed("g", "t").await, Some(0));
}

#[tokio::test]
async fn offsets_follow_the_source_unless_a_consumer_has_come_further_here() {
    let pair = Pair::new("a b c").await;
    for group in ["deleted", "early", "reset"] {
        pair.source.commit(group, "t", 2).await;
    }
    pair.start().await.unwrap();
    until(async || pair.target.committed("reset", "t").await == Some(2)).await;
    pair.source.admin.delete_group("deleted").await.unwrap();
    pair.source.commit("reset", "t", 1).await;
    pair.target.commit("early", "t", 3).await;
    pair.compares("w").await;
    pair.reports("group early: it has come further here").await;
    for (group, offset) in [("deleted", None), ("early", Some(3)), ("reset", Some(1))] {
        assert_eq!(pair.target.committed(group, "t").await, offset, "{group}");
    }
}

#[tokio::test]
async fn a_broker_gives_out_no_producer_id_of_a_source_from_its_block() {
    for is_mirror in [true, false] {
        let (pair, bucket) = (Pair::new("a").await, MemoryBucket::new());
        pair.target.create("own", 1, &[]).await;
        write(&pair.target.producer(), "own", "x").await;
        if is_mirror {
            pair.start().await.unwrap();
            pair.switch(Scope::All, 60).await.unwrap();
        } else {
            pair.source.save(&bucket).await.unwrap();
            pair.target.restore_as(&bucket, Point::Newest, "t").await.unwrap();
        }
        write(&pair.target.producer(), "t", "b").await;
        let producers = pair.target.admin.describe_producers(&first("t"), None).await.unwrap();
        assert_eq!(
            producers.iter().filter(|it| it.producer_id > 1 << 28).count(),
            2,
            "{producers:?}"
        );
    }
}

#[tokio::test]
async fn a_deleted_quota_and_a_deleted_right_on_the_cluster_stay_deleted() {
    let pair = secured().await;
    let entity = [(QuotaPart::ClientId, Some("app".to_owned()))].into();
    let set_rate = async |cluster: &Cluster, rate| {
        cluster
            .admin
            .alter_client_quotas(&entity, &[("producer_byte_rate".into(), rate)])
            .await
            .unwrap();
    };
    let quotas = async || {
        pair.target
            .admin
            .describe_client_quotas(&[(QuotaPart::ClientId, QuotaMatch::Any)])
            .await
            .unwrap()
    };
    for cluster in [&pair.source, &pair.target] {
        cluster
            .admin
            .create_acls(&[acl(
                ResourceKind::Cluster,
                "kafka-cluster",
                Operation::All,
                Permission::Allow,
            )])
            .await
            .unwrap();
    }
    set_rate(&pair.source, Some(5e6)).await;
    pair.compares("w").await;
    until(async || !quotas().await.is_empty()).await;
    revoke(&pair.target, "kafka-cluster").await;
    set_rate(&pair.target, None).await;
    pair.compares("x").await;
    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(acls(&pair.target).await, "g t u v");
    assert_eq!(quotas().await, []);
}
