//! Installs and starts NATS and RabbitMQ. They listen only on this machine, at free ports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Outcome;
use crate::broker::{Broker, free_address};
use crate::downloads::{self, once, succeed};

const GO_FILES: [(&str, &str); 7] = [
    ("go.mod", include_str!("go.mod")),
    ("go.sum", include_str!("go.sum")),
    ("main.go", include_str!("main.go")),
    ("http.go", include_str!("http.go")),
    ("kalda.go", include_str!("kalda.go")),
    ("nats.go", include_str!("nats.go")),
    ("rabbitmq.go", include_str!("rabbitmq.go")),
];

/// The directory with the programs `jobs` and `nats-server`.
pub(super) fn go_programs() -> Outcome<PathBuf> {
    downloads::go_programs("jobs", &GO_FILES, &["github.com/nats-io/nats-server/v2"])
}

/// Starts NATS with `sync_interval: always`. It runs without that during `fill`, where it would sync each job alone.
pub(super) fn start_nats(
    programs: &Path,
    directory: &Path,
    fill: impl FnOnce(&Broker) -> Outcome<()>,
) -> Outcome<Broker> {
    let address = free_address()?;
    let start = |sync_interval: &str| -> Outcome<Broker> {
        let settings = format!(
            "listen: \"{address}\"\njetstream {{ store_dir: data, sync_interval: \"{sync_interval}\" }}\n"
        );
        fs::write(directory.join("nats.conf"), settings)?;
        let mut command = Command::new(programs.join("nats-server"));
        command.args(["--config", "nats.conf"]);
        let mut nats = Broker::spawn(command, address, directory)?;
        nats.await_listening()?;
        Ok(nats)
    };
    let filled = start("2m")?;
    fill(&filled)?;
    filled.stop()?;
    start("always")
}

/// Starts RabbitMQ. Returns also Erlang's port mapper, which would otherwise stay as a daemon.
pub(super) fn start_rabbitmq(directory: &Path) -> Outcome<(Broker, Broker)> {
    let (root, address, mapper_address) =
        (unpack_rabbitmq()?.join("usr/lib"), free_address()?, free_address()?);
    let mut epmd = Command::new(root.join("erlang/bin/epmd"));
    epmd.args(["-address", "127.0.0.1", "-port", &mapper_address.port().to_string()]);
    let mut mapper = Broker::spawn(epmd, mapper_address, directory)?;
    mapper.await_listening()?;
    let mut command = Command::new(root.join("rabbitmq/bin/rabbitmq-server"));
    let path = format!("{}:{}", root.join("erlang/bin").display(), std::env::var("PATH")?);
    command
        .env("PATH", path)
        .env("HOME", directory)
        .env("ERL_EPMD_PORT", mapper_address.port().to_string());
    // The script then becomes the server, and starts no child.
    command.env("RUNNING_UNDER_SYSTEMD", "true");
    for (name, value) in [
        ("NODENAME", "bench@localhost".to_owned()),
        ("NODE_IP_ADDRESS", address.ip().to_string()),
        ("NODE_PORT", address.port().to_string()),
        ("DIST_PORT", free_address()?.port().to_string()),
        ("SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}".to_owned()),
    ] {
        command.env(format!("RABBITMQ_{name}"), value);
    }
    for name in ["MNESIA_BASE", "LOG_BASE", "CONF_ENV_FILE", "CONFIG_FILE", "ENABLED_PLUGINS_FILE"]
    {
        command.env(format!("RABBITMQ_{name}"), directory.join(name.to_lowercase()));
    }
    let mut rabbit = Broker::spawn(command, address, directory)?;
    rabbit.await_listening()?;
    Ok((rabbit, mapper))
}

/// Unpacks Debian's packages of RabbitMQ and Erlang. An installation would need root, and start a service.
fn unpack_rabbitmq() -> Outcome<PathBuf> {
    once("rabbitmq", |directory| {
        let depends = ["depends", "--recurse", "--important", "rabbitmq-server"];
        let all = succeed(Command::new("apt-cache").args(depends))?;
        let erlang =
            all.lines().filter(|name| name.starts_with("erlang-") && !name.ends_with("-hipe"));
        succeed(
            Command::new("apt-get")
                .args(["download", "rabbitmq-server"])
                .args(erlang)
                .current_dir(directory),
        )?;
        for entry in fs::read_dir(directory)? {
            let package = entry?.path();
            if package.extension().is_some_and(|ending| ending == "deb") {
                succeed(Command::new("dpkg-deb").arg("--extract").args([&package, directory]))?;
            }
        }
        let (installed, root) = ("/usr/lib/erlang", directory.join("usr/lib/erlang"));
        let script = fs::read_to_string(root.join("bin/erl"))?;
        Ok(fs::write(root.join("bin/erl"), script.replace(installed, &root.to_string_lossy()))?)
    })
}
