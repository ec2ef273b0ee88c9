//! End-to-end tests of users, access control lists and wrong security settings: the tools and the
//! broker are processes.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::{Broker, free_port};
use tempfile::TempDir;

/// The client of PLAINTEXT is the administrator. Users log in at another port.
const SETTINGS: [(&str, &str); 6] = [
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT"),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
    ("connection.failed.authentication.delay.ms", "0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// A broker with two listeners.
struct Secured {
    broker: Broker,
    users: String,
    dir: TempDir,
}

#[derive(Debug)]
struct Said {
    is_success: bool,
    stdout: String,
    stderr: String,
}

fn kalda(args: &[&str]) -> Said {
    kalda_with(args, "")
}

fn kalda_with(args: &[&str], input: &str) -> Said {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A tool that fails does not read it.
    let _written = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    Said {
        is_success: output.status.success(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

fn login(dir: &Path, user: &str, password: &str) -> String {
    let path = dir.join(format!("{user}-{password}.properties"));
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" password=\"{password}\";\n"
    );
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

impl Secured {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (port, users) = (free_port(), free_port());
        let listeners = format!("PLAINTEXT://127.0.0.1:{port},USERS://127.0.0.1:{users}");
        let mut settings = vec![("listeners", &*listeners)];
        settings.extend(SETTINGS);
        let (logs, output) = (dir.path().join("logs"), dir.path().join("broker.out"));
        let mut broker = Broker::spawn_at(port, logs.to_str().unwrap(), &output, &settings);
        broker.wait_until_ready();
        Self { broker, users: format!("127.0.0.1:{users}"), dir }
    }

    /// Runs a tool as the administrator.
    fn admin(&self, line: &str) -> Said {
        let server = self.broker.address.to_string();
        let mut args: Vec<&str> = line.split_whitespace().collect();
        args.extend(["--bootstrap-server", &server]);
        kalda(&args)
    }

    /// The output of a tool that must succeed.
    fn output(&self, line: &str) -> String {
        let said = self.admin(line);
        assert!(said.is_success, "{line}: {said:?}");
        said.stdout
    }

    /// Runs a tool as a user.
    fn user(&self, user: &str, password: &str, line: &str) -> Said {
        let file = login(self.dir.path(), user, password);
        let mut args: Vec<&str> = line.split_whitespace().collect();
        args.extend(["--bootstrap-server", &self.users, "--command-config", &file]);
        kalda(&args)
    }
}

#[test]
fn users_log_in_with_the_password_that_configs_sets() {
    let broker = Secured::start();
    let set = "configs --alter --entity-type users --entity-name alice --add-config SCRAM-SHA-256=[iterations=8192,password=pw],SCRAM-SHA-512=[password=pw]";
    assert_eq!(broker.output(set), "Completed updating config for user alice.\n");
    let text = "SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096\n";
    assert_eq!(broker.output("configs --describe --entity-type users"), text);
    assert_eq!(broker.output("configs --describe --user alice"), text);
    let said = broker.user("alice", "pw", "topics --list");
    assert!(said.is_success, "{said:?}");
    // An authentication failure is not retried until a timeout.
    let said = broker.user("alice", "wrong", "topics --list");
    assert!(!said.is_success && said.stderr.contains("SaslAuthenticationException"), "{said:?}");

    broker.output("configs --alter --user alice --delete-config SCRAM-SHA-256");
    assert!(!broker.user("alice", "pw", "topics --list").is_success);
    let said = broker.admin("configs --alter --user alice --delete-config SCRAM-SHA-256");
    assert!(said.stderr.contains("ResourceNotFoundException"), "{said:?}");
}

#[test]
fn quotas_of_users_clients_and_addresses_are_managed_with_configs() {
    let broker = Secured::start();
    let both = "--entity-type users --entity-name alice --entity-type clients --entity-default";
    for (entity, quota, updated) in [
        ("--user alice", "producer_byte_rate=1048576", "config for user alice."),
        (both, "consumer_byte_rate=500", "config for user alice."),
        ("--ip-defaults", "connection_creation_rate=500", "default config for ips in the cluster."),
    ] {
        let line = format!("configs --alter {entity} --add-config {quota}");
        assert_eq!(broker.output(&line), format!("Completed updating {updated}\n"));
    }
    let described = |entity: &str| broker.output(&format!("configs --describe {entity}"));
    let alice = "Quota configs for user-principal 'alice' are producer_byte_rate=1048576.0\n";
    assert_eq!(described("--entity-type users"), alice);
    assert_eq!(
        described(both),
        "Quota configs for user-principal 'alice', the default client-id are consumer_byte_rate=500.0\n"
    );
    assert_eq!(
        described("--entity-type ips"),
        "Quota configs for the default ip are connection_creation_rate=500.0\n"
    );
    let delete = "configs --alter --user alice --delete-config producer_byte_rate";
    broker.output(delete);
    assert_eq!(described("--user alice"), "");
    let said = broker.admin(delete);
    assert_eq!(said.stderr, "Invalid config(s): producer_byte_rate\n");
}

#[test]
fn acls_are_added_explained_and_removed() {
    let broker = Secured::start();
    broker.output("configs --alter --user bob --add-config SCRAM-SHA-256=[password=pw]");
    broker.output("topics --create --topic orders --partitions 1 --replication-factor 1");
    let may_see = || {
        let said = broker.user("bob", "pw", "topics --list");
        assert!(said.is_success, "{said:?}");
        said.stdout.contains("orders")
    };
    assert!(!may_see());
    let question = "acls explain --principal User:bob --operation Describe --topic orders";
    let explained = broker.output(question);
    assert!(explained.contains("Describe on TOPIC orders is denied."), "{explained}");
    let command = explained.lines().find_map(|line| line.trim().strip_prefix("kalda "));
    let command: Vec<&str> = command.unwrap().split_whitespace().collect();
    assert!(kalda(&command).is_success, "{explained}");
    assert!(may_see());
    assert!(broker.output(question).contains("is allowed."));

    let added = "acls --add --allow-principal User:bob --operation Describe --topic orders";
    assert_eq!(
        broker.output(added),
        "Acl (pattern=ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL), entry=(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)) already exists.\n"
    );
    assert_eq!(
        broker.output("acls --list --topic orders"),
        "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)`:\n\t(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)\n\n"
    );
    assert!(!broker.admin("acls --remove --topic orders").is_success, "there is no input");
    assert!(may_see());
    broker.output("acls --remove --topic orders --force");
    assert!(!may_see());
    assert_eq!(broker.output("acls --list"), "");
}

#[test]
fn a_granted_reader_can_consume_with_its_group() {
    let broker = Secured::start();
    broker.output("configs --alter --user bob --add-config SCRAM-SHA-256=[password=pw]");
    broker.output("topics --create --topic orders.new --partitions 1 --replication-factor 1");
    let server = broker.broker.address.to_string();
    let produce = ["console-producer", "--topic", "orders.new", "--bootstrap-server", &server];
    assert!(kalda_with(&produce, "first\n").is_success);
    let file = login(broker.dir.path(), "bob", "pw");
    let consume = || {
        let line = "console-consumer --topic orders.new --group orders.billing --from-beginning --max-messages 1";
        let mut args: Vec<&str> = line.split_whitespace().collect();
        args.extend(["--bootstrap-server", &broker.users, "--consumer.config", &file]);
        kalda(&args)
    };
    let said = consume();
    assert!(said.stderr.contains("AuthorizationException"), "{said:?}");
    let grant = "acls grant --user bob --role reader --prefix orders.";
    let planned = broker.output(&format!("{grant} --dry-run"));
    assert!(planned.contains("resourceType=GROUP, name=orders., patternType=PREFIXED"));
    assert_eq!(broker.output("acls --list"), "");
    broker.output(grant);
    let said = consume();
    assert_eq!(said.stdout, "first\n", "{said:?}");
}

#[test]
fn a_user_of_the_formatted_cluster_can_log_in_at_the_first_start() {
    let dir = tempfile::tempdir().unwrap();
    let [port, users, controller] = [free_port(), free_port(), free_port()];
    let file = dir.path().join("server.properties");
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:{controller}\nlog.dirs={}\nlisteners=PLAINTEXT://127.0.0.1:{port},USERS://127.0.0.1:{users},CONTROLLER://127.0.0.1:{controller}\n",
        dir.path().join("logs").display()
    );
    for (key, value) in SETTINGS {
        text.push_str(&format!("{key}={value}\n"));
    }
    let text = text.replace("USERS:SASL_PLAINTEXT", "USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT");
    std::fs::write(&file, text).unwrap();
    let file = file.to_str().unwrap();
    let id = kalda(&["storage", "random-uuid"]).stdout;
    let format = ["storage", "format", "-s", "-t", id.trim(), "-c", file, "--add-scram"];
    let invalid = kalda(&[&format[..], &["SCRAM-SHA-256=[name=alice]"]].concat());
    assert!(invalid.stderr.contains("You must supply one of 'password'"), "{invalid:?}");
    let user = "SCRAM-SHA-256=[name=alice,password=pw]";
    let formatted = kalda(&[&format[..], &[user]].concat());
    assert!(formatted.is_success, "{formatted:?}");

    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["start", file]);
    let address = ([127, 0, 0, 1], port).into();
    let mut broker = Broker::run(command, address, &dir.path().join("broker.out"));
    broker.wait_until_ready();
    let login = login(dir.path(), "alice", "pw");
    let server = format!("127.0.0.1:{users}");
    let list = ["topics", "--list", "--bootstrap-server", &server, "--command-config", &login];
    let said = kalda(&list);
    assert!(said.is_success, "{said:?}");
}

#[test]
fn a_client_without_a_login_learns_which_setting_to_check() {
    let broker = Secured::start();
    let server = ["--bootstrap-server", &broker.users];
    for line in [
        "topics --list",
        "acls --list",
        "console-consumer --topic t",
        "console-consumer --topic t --group g",
        "console-producer --topic t",
    ] {
        let args: Vec<&str> = line.split_whitespace().chain(server).collect();
        let stderr = kalda_with(&args, "record\n").stderr;
        assert!(stderr.contains("AuthenticationException"), "{line}: {stderr}");
        assert!(stderr.contains("check security.protocol"), "{line}: {stderr}");
    }
}
