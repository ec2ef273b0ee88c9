//! `--dry-run` never changes anything.

use std::fs;

use kalda_tools::commands;

use crate::nouns::{OPEN_AUTHORIZER, Shell};

/// A call for each verb with `--dry-run`, which would change something without it.
/// `$O` is another cluster, `$R` its schema registry, and `$B` has backups.
const CALLS: &str = "acl allow bob write -t t
acl deny bob write -t t
acl delete bob read -t t
apply -f cluster.yaml --delete all
backup remove --from $B --backup 1
broker alter --all -c log.retention.ms=1
broker drain 1
broker undrain 1
broker decommission 1
feature upgrade share.version=2
feature downgrade share.version=0
group alter g -c consumer.session.timeout.ms=50000
group seek g --to end
group delete g
mirror start --source $O --topic foreign
mirror switch --all --force
partition move t:0 --to 1 --throttle 1MB
partition cancel t
partition elect --all
queue create new-queue -t t
queue alter q --attempts 9
queue pause q
queue resume q
queue cancel q --key k
queue delete q
queue retry q
queue drop q
restore --from $B --topic t --rename t=restored
schema register t-value long.avsc
schema compatibility s-value NONE
schema delete s-value
schema undelete gone-value
schema infer t --register
schema copy http://$R
store recover
table rebuild t
topic create new
topic alter t -p 3 -c retention.ms=1
topic empty t
topic delete t
topic erase t --key k
topic purge gone
topic undelete gone
topic resend t --key k
topic shrink t --partitions 1
topic trim t --before 2100-01-01
user create alice --role reader --prefix t
user alter bob --role writer --prefix t
user delete bob";

/// These need more brokers, an object store or a table, so this cluster refuses them.
const REFUSED: [&str; 3] = ["broker decommission", "store recover", "table rebuild"];

/// The actions of Kafka's tools that would ignore the option.
const OF_KAFKA: [&str; 7] = [
    "consumer-groups --delete --group g",
    "consumer-groups --delete-offsets --group g --topic t",
    "share-groups --delete --group g",
    "share-groups --delete-offsets --group g --topic t",
    "share-groups --redrive --topic t",
    "streams-groups --delete --group g",
    "streams-groups --delete-offsets --group g --all-input-topics",
];

/// The metadata, the ends of all logs, the offsets of groups, and the backups.
fn state(shell: &Shell, backups: &str) -> String {
    let server = format!("--bootstrap-server {}", shell.broker.bootstrap_servers());
    let lines = [
        "export-config".to_owned(),
        "feature list".to_owned(),
        "partition list".to_owned(),
        "group list".to_owned(),
        "group describe g".to_owned(),
        "consume t -e -p 0 -J".to_owned(),
        "consume t -e -p 1 -J".to_owned(),
        "jobs".to_owned(),
        "topic list --deleted".to_owned(),
        "schema list".to_owned(),
        format!("configs {server} --describe --entity-type brokers"),
        format!("get-offsets {server} --time earliest"),
        format!("get-offsets {server} --time latest"),
        format!("backup list --from {backups}"),
    ];
    lines.map(|it| shell.ok(&it)).join("\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_verb_is_refused_or_changes_nothing() {
    let settings = [OPEN_AUTHORIZER, &[("schema.registry.listener", "127.0.0.1:0")]].concat();
    let registry = format!("127.0.0.1:{}", crate::process::free_port());
    let shell = Shell::start(&settings).await;
    let other = Shell::start(&[("schema.registry.listener", &registry)]).await;
    let backups = format!("file://{}/backups", shell.home.path().display());
    fs::write(shell.home.path().join("cluster.yaml"), "topics:\n  applied: {}\n").unwrap();
    fs::write(shell.home.path().join("long.avsc"), "\"long\"").unwrap();
    other.ok("topic create foreign");
    for subject in ["s-value", "u-value"] {
        other.ok(&format!("schema register {subject} {}/long.avsc", shell.home.path().display()));
    }
    shell.ok("topic create t -p 2");
    assert_eq!(shell.call("produce t -K:", "k:{\"a\":1}\nl:2\nm:3\n").0, 0);
    for line in [
        "group seek g --new -t t --to start",
        "user create bob",
        "queue create q",
        // A leader stores its epoch when it first reads the state of the group.
        "queue failed q",
        "topic create gone",
        "topic delete gone",
        "acl allow bob read -t t",
        "schema register s-value long.avsc",
        "schema register gone-value long.avsc",
        "schema delete gone-value --yes",
        "feature downgrade share.version=1",
        &format!("backup --to {backups}"),
        &format!("backup --to {backups}"),
    ] {
        shell.ok(line);
    }
    let before = state(&shell, &backups);
    for name in commands::names() {
        let noun = commands::syntax(name).unwrap();
        let verbs = noun.get_subcommands().map(|it| (format!("{name} {}", it.get_name()), it));
        for (path, verb) in verbs.chain([(name.to_owned(), &noun)]) {
            if verb.get_arguments().all(|it| it.get_id() != "dry-run") {
                shell.refuses(&format!("{path} --dry-run"), "unexpected argument '--dry-run'");
                continue;
            }
            let call = CALLS.lines().find(|it| it.starts_with(&format!("{path} ")) || *it == path);
            let call = call.unwrap_or_else(|| panic!("CALLS lacks {path}"));
            let call = call
                .replace("$R", &registry)
                .replace("$B", &backups)
                .replace("$O", &other.broker.bootstrap_servers());
            let (code, text) = shell.call(&format!("{call} --dry-run"), "");
            assert_eq!(code != 0, REFUSED.contains(&&*path), "{call}: {text}");
            assert_eq!(state(&shell, &backups), before, "{call}");
        }
    }
    for line in OF_KAFKA {
        let server = shell.broker.bootstrap_servers();
        let (code, text) = shell.call(&format!("{line} --dry-run --bootstrap-server {server}"), "");
        assert!(code == 1 && text.lines().next().unwrap().contains("dry-run"), "{line}: {text}");
    }
    assert_eq!(state(&shell, &backups), before);
}
