//! `kalda NOUN VERB`, as a new user types it: without an address.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use kalda_testing::Broker;
use tempfile::TempDir;

/// The tools may do everything, and other users what ACLs allow.
pub(crate) const OPEN_AUTHORIZER: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// A user with an empty home directory.
pub(crate) struct Shell {
    pub(crate) broker: Broker,
    pub(crate) home: TempDir,
}

impl Shell {
    /// The profile in use names the broker.
    pub(crate) async fn start(more: &[(&str, &str)]) -> Self {
        let own = [("offsets.topic.num.partitions", "1"), ("auto.create.topics.enable", "false")];
        let shell = Self {
            broker: Broker::start_with(&[&own, more].concat()).await,
            home: tempfile::tempdir().unwrap(),
        };
        shell.ok(&format!("profile create own -b {}", shell.broker.bootstrap_servers()));
        shell.ok("profile use own");
        shell
    }

    /// Words in front such as `A=b` are variables.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.env_clear().env("HOME", self.home.path()).current_dir(self.home.path());
        command.envs(line.split(' ').map_while(|it| it.split_once('=')));
        command.args(line.split(' ').skip_while(|it| it.contains('=')));
        command
    }

    /// Returns the exit code and both outputs.
    pub(crate) fn call(&self, line: &str, input: &str) -> (i32, String) {
        let mut child = self
            .command(line)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let (code, text) = self.call(line, "");
        assert_eq!(code, 0, "{line}: {text}");
        text.trim().to_owned()
    }

    #[track_caller]
    pub(crate) fn shows(&self, line: &str, words: &str) {
        let text = self.ok(line);
        assert!(text.contains(words), "{line}: {text}");
    }

    #[track_caller]
    pub(crate) fn refuses(&self, line: &str, words: &str) {
        let (code, text) = self.call(line, "");
        assert!(
            code == 1 && text.contains(words) && !text.contains("Exception"),
            "{line}: {code} {text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_changed_emptied_and_deleted() {
    let shell = Shell::start(&[]).await;
    assert_eq!(shell.ok("topic create a.b --dry-run"), "Would create topic a.b.");
    shell.ok("topic create a.b axb -p 2 -c retention.ms=7d");
    shell.refuses("topic create new axb", "already exists");
    shell.shows("topic describe a.b", "retention.ms=604800000");
    shell.refuses("topic alter axb -p 3 -c retention.ms=soon", "soon");
    shell.refuses("topic alter axb -p 1", "kalda topic shrink axb");
    shell.ok("topic alter a.b -p 3 -c retention.bytes=1GB --unset retention.ms");
    shell.shows("topic describe a.b", "retention.bytes=1000000000,retention.ms=-1\n");
    assert_eq!(shell.call("produce axb", "one\n").0, 0);
    shell.ok("topic copy axb --to-topic copy");
    shell.ok("topic empty axb --dry-run");
    assert_eq!(shell.ok("consume axb -e -o 1h-ago"), "one");
    shell.ok("topic empty axb");
    shell.shows("topic describe axb --offsets --json", r#""start":1,"end":1}"#);
    shell.shows("topic describe copy --offsets --json", r#""start":0,"end":1}"#);
    assert_eq!([shell.ok("consume axb -e"), shell.ok("consume copy -e")], ["", "one"]);
    shell.refuses("topic delete copy a.*", "There is no topic a.*");
    shell.ok("topic delete axb --dry-run");
    shell.ok("topic delete a.b");
    let listed: Vec<serde_json::Value> =
        serde_json::from_str(&shell.ok("topic list --json")).unwrap();
    let rows = listed
        .iter()
        .map(|row| format!("{} {} {}", row["topic"], row["partitions"], row["replicas"]));
    assert_eq!(Vec::from_iter(rows), [r#""axb" 2 1"#, r#""copy" 2 1"#]);
    shell.refuses("topic alter axb --unset retention.mss", "is not a setting");
    shell.ok("topic alter axb -c cleanup.policy=compact");
    shell.refuses("topic empty axb --dry-run", "it is only compacted");
    shell.refuses("topic delete _schemas", "state of the cluster");
    shell.refuses("topic create d d", "twice");
    shell.refuses("acl allow bob read -t axb --dry-run", "no authorizer");
    shell.refuses("topic craete a", "'create'");
    shell.refuses("topic describe", "<TOPIC>");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_moved_and_deleted() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t");
    assert_eq!(shell.call("produce t", "a\nb\nc\n").0, 0);
    shell.refuses("group seek g --to end -t t", "There is no group g");
    for (place, offset) in [
        ("end -t t --new", 3),
        ("1h-ago", 0),
        ("1", 1),
        ("+2", 3),
        ("-1 -t t:0", 2),
        ("start --dry-run", 2),
    ] {
        shell.ok(&format!("group seek g --to {place}"));
        shell.shows("group describe g --json", &format!("\"currentOffset\":{offset},"));
    }
    shell.refuses("group seek g --to yesterday", "1h-ago");
    shell.refuses("group seek g --to 1767225600000", "--to 2026-01-01T00:00:00.000Z");
    shell.shows("group seek g --to +1 --dry-run", "skips 1");
    shell.ok("group delete g --dry-run");
    shell.shows("group list", "Empty");
    assert_eq!([shell.ok("consume -C t -G g -e"), shell.ok("consume t -G g -e")], ["c", ""]);
    shell.refuses("consume t --max-messages 1", "use -c");
    shell.shows("group delete g --json", r#""group":"g""#);
    assert_eq!(shell.ok("group list --json"), "[]");
}

#[tokio::test(flavor = "multi_thread")]
async fn schemas_are_registered_checked_and_deleted() {
    let shell = Shell::start(&[("schema.registry.listener", "127.0.0.1:0")]).await;
    for kind in ["int", "string"] {
        fs::write(
            shell.home.path().join(format!("{kind}.avsc")),
            format!("\u{feff}\"{kind}\"\r\n"),
        )
        .unwrap();
    }
    shell.shows("schema register a/b int.avsc", "version 1 of a/b with the id 1");
    shell.refuses("schema register a/b string.avsc --dry-run", "TYPE_MISMATCH");
    assert_eq!(shell.ok("schema compatibility a/b"), "BACKWARD");
    shell.refuses("schema compatibility  none", "A name is empty");
    shell.ok("schema compatibility a/b none");
    shell.ok("schema register a/b string.avsc --dry-run");
    assert_eq!(shell.ok("schema get a/b"), "\"int\"");
    shell.ok("schema register a/b string.avsc");
    shell.ok("schema delete a/b --dry-run");
    shell.ok("schema delete a/b 1");
    assert_eq!(shell.ok("schema list a/b"), "2");
    shell.shows("schema describe a/b", "Compatibility: NONE");
    let described: serde_json::Value = shell.ok("schema describe a/b --json").parse().unwrap();
    assert_eq!(
        described["versions"],
        serde_json::json!([{"version": 2, "id": 2, "format": "AVRO"}])
    );
    shell.ok("schema delete a/b");
    shell.refuses("schema describe a/b", "not found");
    assert_eq!(shell.ok("schema list --json"), "[]");
}

#[tokio::test(flavor = "multi_thread")]
async fn users_get_and_lose_rights() {
    let shell = Shell::start(OPEN_AUTHORIZER).await;
    shell.shows("user create alice", "Password: ");
    shell.ok("acl allow alice read write -t orders --prefixed");
    shell.ok("acl deny alice write -t audit");
    shell.ok("acl delete alice write -t orders --prefixed");
    let acls = shell.ok("acl list alice");
    assert_eq!(
        Vec::from_iter(["READ", "WRITE", "PREFIXED", "DENY"].map(|it| acls.matches(it).count())),
        [1; 4],
        "{acls}"
    );
    shell.refuses("acl delete alice read -t order --prefixed", "There is no ACL");
    shell.refuses("acl allow alice write -g billing", "None of these resources");
    shell.shows("acl allow Group:ops read write -t a -g b --json", r#""principal":"Group:ops""#);
    for (words, spelling) in [
        ("Group:guests read -t shop.*", "the prefix shop."),
        ("alice read -g * --prefixed", "literal"),
        ("alice read -t a,b", "No topic"),
        ("alice,bob read -t a", "not a list"),
        ("group:guests read -t a", "Write Group:guests"),
        ("Group:* read -t a", "User:*"),
    ] {
        shell.refuses(&format!("acl deny {words}"), spelling);
    }
    shell.ok("acl allow CN=a,O=b delete -t @erase:a -t :.eu:a/b --dry-run");
    fs::write(shell.home.path().join("f.yaml"), "acls: [{principal: a, topic: '**', deny: All}]")
        .unwrap();
    shell.refuses("apply -f f.yaml", "denies nothing");
    shell.refuses("user create alice --dry-run", "exists already");
    shell.refuses("user delete alicia --dry-run", "has no password");
    shell.ok("user delete alice --dry-run");
    fs::write(
        shell.home.path().join("f.yaml"),
        "quotas: [{user: alice, producer_byte_rate: 1000}]",
    )
    .unwrap();
    shell.ok("apply -f f.yaml");
    shell.shows("user describe alice", "Quotas:     producer_byte_rate=1000\n");
    shell.shows("user list", "alice");
    shell.ok("user delete alice");
    assert_eq!(shell.ok("user list --json"), "[]");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_address_is_named_without_the_log_of_the_client() {
    let shell = Shell::start(&[]).await;
    // It accepts connections, and never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    fs::write(
        shell.home.path().join("quick"),
        "default.api.timeout.ms=200\nrequest.timeout.ms=200",
    )
    .unwrap();
    for command in ["topic list", "jobs"] {
        let (code, text) =
            shell.call(&format!("{command} -b {address} --command-config quick"), "");
        assert!(
            code != 0 && text.starts_with(&format!("No broker responds at {address}")),
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_of_a_profile_go_only_to_its_own_address() {
    let shell = Shell::start(&[]).await;
    let address = shell.broker.bootstrap_servers();
    // No client starts with this setting, so a command that succeeds has not used the profile.
    shell.ok(&format!("profile create bad -b {address} -X security.protocol=NONSENSE"));
    shell.ok("profile use bad");
    for line in
        ["topic list", "jobs", "cluster health", &format!("topic list -b {address} --profile bad")]
    {
        let (code, text) = shell.call(line, "");
        assert!(code == 1 && text.contains("NONSENSE"), "{line}: {text}");
    }
    for line in [
        &*format!("jobs -b {address}"),
        &format!("KALDA_BROKERS={address} jobs"),
        "KALDA_PROFILE=own jobs",
        "jobs --profile own",
    ] {
        shell.shows(line, "No job");
    }
    shell.refuses("topics --list", "bootstrap-server");
    shell.refuses("profile delete bad", "in use");
    shell.refuses("profile create ../x -b a:1", "The name of a profile");
    let file = shell.home.path().join(".config/kalda/profiles/own.properties");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    shell.refuses("jobs --profile own", "chmod 600");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_needs_the_rights_of_the_real_one() {
    let authorizer =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let registry = ("schema.registry.listener", "127.0.0.1:0");
    let shell =
        Shell::start(&[authorizer, registry, ("allow.everyone.if.no.acl.found", "true")]).await;
    fs::write(shell.home.path().join("int.avsc"), "\"int\"").unwrap();
    shell.ok("schema register t-value int.avsc");
    shell.ok("topic create t s");
    shell.ok("topic create v -c view.source=s");
    shell.refuses("topic delete t s", "The view v shows");
    shell.ok("topic delete s v");
    shell.ok("group seek g --to end -t t --new");
    shell.ok("acl allow ANONYMOUS describe DescribeConfigs -t t -g g --cluster");
    for line in [
        "topic delete t",
        "topic empty t",
        "group delete g",
        "group seek g --to start",
        "user create u",
        "acl deny u read -t t",
    ] {
        shell.refuses(&format!("{line} --dry-run"), "This needs the right");
    }
    shell.refuses("topic delete t", "This command needs Delete on the topic.");
    shell.refuses("produce t int.avsc", "This command needs Write on the topic.");
    shell.refuses("acl deny u read -t t", "This command needs Alter on the cluster.");
    for line in ["register t-key int.avsc", "compatibility t-value none", "delete t-value"] {
        shell.refuses(&format!("schema {line} --dry-run"), "User is denied");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_applied_and_its_export_fills_an_empty_cluster() {
    let settings = [("auto.create.topics.enable", "true"), ("log.retention.ms", "604800000")];
    let (first, second) = (Shell::start(&settings).await, Shell::start(&[]).await);
    let write = |shell: &Shell, name: &str, text: &str| {
        let path = shell.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    write(
        &first,
        "bad.yaml",
        "topics:\n t:\n  configs:\n   retention.ms: soon\n   segment.ms: -5\n   retention: 1",
    );
    assert_eq!(first.call("apply -f bad.yaml", "").1.matches("bad.yaml:").count(), 3);
    write(
        &first,
        "all/a.yaml",
        "topics: {eu: {configs: {view.source: Old, view.filter: 'header:eu'}}}\ngroups: {g: {consumer.session.timeout.ms: 50s}}",
    );
    write(
        &first,
        "all/team/b.yml",
        "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: old}\nspec: {topicName: Old, partitions: 3}",
    );
    write(
        &first,
        "all/rules.json",
        r#"{"topic-rules": {"<default>": {"names": "[a-z]+", "retention.ms": "..30d", "max-topics": 4}}}"#,
    );
    write(&first, "all/.git/c.yaml", "{");
    first.shows("apply -f all --dry-run", "4 to create");
    first.ok("apply -f all");
    first.refuses("topic create New", "the rule for all topics has names=[a-z]+");
    first.refuses("topic alter Old -c retention.ms=-1", "retention.ms=..2592000000");
    let (code, text) = first.call("produce New", "x\n");
    assert!(code == 1 && text.contains("policy"), "{text}");
    write(&first, "more.yaml", "topics: {x: {}, y: {}, z: {}}");
    first.refuses("apply -f more.yaml", "With z there would be 5 topics");
    let export = first.ok("export-config");
    write(&second, "cluster.yaml", &export);
    second.ok("apply -f cluster.yaml");
    assert_eq!(second.ok("export-config"), export);
    write(&second, "none.yaml", "topic-rules:");
    second.ok("apply -f none.yaml --delete topic-rules");
    second.ok("topic create New");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_removes_no_backup() {
    let shell = Shell::start(&[]).await;
    let url = format!("file://{}/backups", shell.home.path().display());
    shell.ok("topic create t");
    for _ in 0..2 {
        shell.ok(&format!("backup --to {url}"));
    }
    shell.refuses(&format!("backup remove --from {url} --backup 2 --dry-run"), "is the newest");
    shell.shows(
        &format!("backup remove --from {url} --backup 1 --dry-run"),
        "Would remove backup 1.",
    );
    shell.shows(&format!("backup remove --from {url} --backup 1"), "Removed backup 1.");
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_judge_all_new_topics_together_and_only_real_ones() {
    let (source, target) = (Shell::start(&[]).await, Shell::start(&[]).await);
    source.ok("topic create a b c -p 2");
    let url = format!("file://{}/backups", source.home.path().display());
    source.ok(&format!("backup --to {url}"));
    let rules = "topic-rules: {<default>: {names: '[a-z]', partitions: '2..', max-topics: 2}}";
    fs::write(target.home.path().join("rules.yaml"), rules).unwrap();
    target.ok("apply -f rules.yaml");
    let mirror = format!("mirror start --source {}", source.broker.bootstrap_servers());
    for line in ["topic create a b c -p 2", &format!("restore --from {url}"), &mirror] {
        target.refuses(line, "there would be 3 topics");
        assert_eq!(target.ok("topic list --json"), "[]", "{line}");
    }
    target.ok(&format!("restore --from {url} --topic a --config retention.ms=30d"));
    target.shows(&format!("{mirror} --topic b"), "following");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_stays_in_the_partition_that_its_producers_chose() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create few many -p 6");
    shell.ok("topic create dlq -p 1");
    let produce = |words: &str, lines: &str| {
        assert_eq!(shell.call(&format!("produce -K: -Z {words}"), lines).0, 0)
    };
    let partitions = |topic: &str| {
        shell
            .ok(&format!("consume {topic} -e -f %k=%p,"))
            .split(',')
            .filter_map(|it| it.strip_prefix("anna="))
            .collect::<String>()
    };
    // librdkafka puts this key into partition 3, and Java into 1.
    produce("few -X partitioner=consistent_random", "anna:1\n");
    produce("few", "anna:\n");
    assert_eq!(partitions("few"), "33");
    produce("many -X partitioner=consistent", "a:1\nb:1\nc:1\nd:1\ne:1\nf:1\ng:1\n");
    produce("dlq", "anna:1\n");
    shell.ok("topic copy dlq --to-topic many");
    assert_eq!(partitions("many"), "3");
    shell.ok("topic copy dlq --to-topic many --keep-partitions");
    assert!(partitions("many").contains('0'));
    shell.ok("topic create source grown -p 3");
    shell.ok("topic create empty fresh -p 6");
    let keys = String::from_iter((0..60).map(|key| format!("{key}:1\n")));
    produce("source -X partitioner=consistent", &format!("{keys}anna:1\n"));
    shell.ok("topic copy source --to-topic empty");
    assert_eq!(partitions("empty"), "3");
    shell.ok("topic create imported of-java -p 6");
    shell.ok("topic export source --file source.jsonl");
    shell.ok("topic import --to-topic imported --file source.jsonl");
    assert_eq!(partitions("imported"), "3");
    produce("of-java", &keys);
    shell.ok("topic copy empty --to-topic of-java");
    assert_eq!(partitions("of-java"), "1");
    produce("grown", &keys);
    shell.ok("topic alter grown -p 6");
    let [grown, fresh] = ["grown", "fresh"].map(|topic| {
        produce(topic, &keys.replace(":1", ":new"));
        let all = shell.ok(&format!("consume {topic} -e -f %k=%p%s,"));
        std::collections::BTreeSet::from_iter(
            all.split(',').filter(|it| it.ends_with("new")).map(str::to_owned),
        )
    });
    assert_eq!(grown, fresh);
    shell.refuses("produce few -X partitioner=bogus", "consistent_random");
}

#[tokio::test]
async fn json_is_all_that_the_verbs_print() {
    let shell = Shell::start(&[]).await;
    shell.refuses("topic create x.y x_y --dry-run", "collide");
    shell.ok("topic create t -p 2");
    shell.ok("user create alice");
    let json = |line: &str| {
        serde_json::from_str::<serde_json::Value>(&shell.ok(&format!("{line} --json"))).unwrap()
    };
    assert_eq!(json("broker list")[0]["leaders"], 2);
    assert_eq!(json("broker describe 1")["directories"][0]["replicas"], 2);
    assert_eq!(json("user describe alice")["mechanisms"][0], "SCRAM-SHA-256");
    assert_eq!(json("group seek g -t t --to 1s-ago --new").as_array().unwrap().len(), 2);
}
