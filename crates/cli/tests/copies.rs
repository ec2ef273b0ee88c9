//! A copy of a topic is as protected as its original, and keeps its records.

use std::process::Command;
use std::time::Instant;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_testing::Broker;

use crate::records::run;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

#[tokio::test]
async fn a_denial_follows_the_records_into_a_restore_a_copy_and_an_import() {
    let settings = [AUTHORIZER, ("super.users", "User:ANONYMOUS")];
    let (broker, home) = (Broker::start_with(&settings).await, tempfile::tempdir().unwrap());
    let (ok, home) = (|line: &str| run(&broker, line, "1").unwrap(), home.path().display());
    ok("produce salaries");
    ok("acls --add --allow-principal User:analyst --operation Read --topic *");
    ok(
        "acls --add --deny-principal User:analyst --operation Read --topic sal --resource-pattern-type prefixed",
    );
    ok(&format!("backup --to file://{home}/backups"));
    ok(&format!("topic export salaries --file {home}/export"));
    ok(&format!(
        "restore --from file://{home}/backups --topic salaries --rename salaries=restored"
    ));
    ok("topic copy salaries --to-topic copied");
    ok(&format!("topic import --file {home}/export --to-topic imported"));
    for topic in ["restored", "copied", "imported"] {
        let acls = ok(&format!("acls --list --topic {topic}"));
        assert!(
            acls.contains("User:analyst") && acls.contains("DENY") && !acls.contains("ALLOW"),
            "{acls}"
        );
    }
}

#[tokio::test]
async fn a_copy_is_not_open_to_all_because_it_has_no_acl() {
    let broker =
        Broker::start_with(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]).await;
    let ok = |line: &str| run(&broker, line, "1").unwrap();
    ok("produce salaries");
    ok("acls --add --allow-principal User:ANONYMOUS --operation All --topic salaries");
    ok("topic copy salaries --to-topic copied");
    assert!(ok("acls --list --topic copied").contains("User:ANONYMOUS"));
}

#[tokio::test]
async fn records_are_not_imported_only_to_expire() {
    let (broker, home) = (Broker::start().await, tempfile::tempdir().unwrap());
    let (ok, file) = (|line: &str| run(&broker, line, "").unwrap(), home.path().join("export"));
    ok("topic create old -c retention.ms=-1");
    run(&broker, "produce old -J", r#"{"payload":"a","ts":1000}"#).unwrap();
    ok(&format!("topic export old --file {}", file.display()));
    ok("topic create week -c retention.ms=7d");
    let import = format!("topic import --file {} --to-topic week", file.display());
    for line in [&import, "topic copy old --to-topic week"] {
        let refusal = run(&broker, line, "").unwrap_err();
        assert!(
            refusal.contains("0 records were written") && refusal.contains("retention.ms=-1"),
            "{refusal}"
        );
    }
    ok("topic alter week -c retention.ms=-1");
    ok(&import);
    assert_eq!(ok("consume week -e -q"), "a\n");
}

#[tokio::test]
async fn the_copy_of_a_shrink_is_closed_to_those_who_may_not_see_its_original() {
    let broker =
        Broker::start_with(&[AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")]).await;
    let (ok, admin) =
        (|line: &str| run(&broker, line, "1").unwrap(), broker.client().build().unwrap().admin());
    ok("topic create salaries -p 2");
    let mut shrink = Command::new(env!("CARGO_BIN_EXE_kalda"));
    shrink
        .args("topic shrink salaries --partitions 1 -b".split(' '))
        .arg(broker.bootstrap_servers());
    let mut shrink = shrink.spawn().unwrap();
    let copy = loop {
        assert_eq!(shrink.try_wait().unwrap(), None);
        let topics = admin.list_topics().await.unwrap();
        if let Some(copy) = topics.into_iter().find(|topic| topic.name.starts_with("__shrink-")) {
            break copy.name;
        }
    };
    shrink.kill().and_then(|()| shrink.wait()).unwrap();
    let may_read = async |topic: &str| {
        let allowed = admin.allowed_operations(ResourceKind::Topic, topic).await;
        allowed.is_ok_and(|all| all.contains(&Operation::Read))
    };
    assert!(may_read(&copy).await);
    let describe = "--allow-principal User:ANONYMOUS --operation Describe --topic salaries";
    ok(&format!("acls --add {describe}"));
    let begun = Instant::now();
    while may_read("salaries").await {
        assert!(begun.elapsed().as_secs() < 60, "the original stays readable");
    }
    assert!(!may_read(&copy).await);
    ok("acls --add --allow-principal User:other --operation Read --topic salaries");
    ok(&format!("acls --remove --force {describe}"));
    loop {
        let topics = admin.list_topics().await.unwrap();
        let shows = |name: &str| topics.iter().any(|topic| topic.name == name);
        if !shows("salaries") {
            break assert!(!shows(&copy));
        }
        assert!(begun.elapsed().as_secs() < 60, "the original stays visible");
    }
}
