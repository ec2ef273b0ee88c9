//! The commands of `rpk` that health checks and set-up services in compose files use
//! (<https://docs.redpanda.com/current/reference/rpk/>). It refuses all other commands and options.

use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Admin, ErrorCode, Properties, http};
use kalda_net::DirectNet;
use kalda_tools::connect::{block_on, client_of};
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;
use serde_json::Value;

use super::{ADMIN_PORT, Address, KAFKA_PORT, admin_port, line};

const OTHERS: &str = "this image has only `rpk redpanda start`, `rpk cluster health|info` and `rpk topic create|list`, without a login. `kalda help` lists its own tools";
/// Between two attempts of `--exit-when-healthy`.
const PAUSE: Duration = Duration::from_millis(250);
/// A health check must end before the next one begins.
const TIMEOUT_MS: &str = "10000";

/// A command line.
#[derive(Default, Debug)]
struct Line {
    words: Vec<String>,
    brokers: Option<String>,
    admin: Option<String>,
    /// The partitions, replicas and settings of new topics.
    shape: NewTopic,
    waits: bool,
    accepts_existing: bool,
}

/// Runs a command other than `redpanda start`.
pub(in crate::container) fn run(args: &[String]) -> Outcome {
    let mut line = Line::parse(args).map_err(|why| Failure::usage(format!("{why}: {OTHERS}")))?;
    let variable = |names: [&str; 2]| names.iter().find_map(|name| std::env::var(name).ok());
    line.brokers = line.brokers.or_else(|| variable(["RPK_BROKERS", "REDPANDA_BROKERS"]));
    line.admin = line.admin.or_else(|| variable(["RPK_ADMIN_HOSTS", "REDPANDA_API_ADMIN_ADDRS"]));
    let words: Vec<&str> = line.words.iter().map(String::as_str).collect();
    block_on(async {
        match words[..] {
            ["cluster", "health"] => health(&line).await,
            ["cluster", "info" | "metadata" | "status"] => info(&line.connect().await?).await,
            ["topic", "list" | "ls"] => list(&line.connect().await?).await,
            ["topic", "create", _, ..] => create(&line, &words[2..]).await,
            _ => Err(Failure::usage(format!("rpk {}: {OTHERS}", words.join(" ")))),
        }
    })
}

impl Line {
    fn parse(args: &[String]) -> Result<Self, String> {
        let mut line = Self::default();
        // A compose file can have an option and its value in one argument.
        let mut args = args.iter().flat_map(|arg| arg.split_whitespace());
        while let Some(arg) = args.next() {
            let Some((name, inline)) = line::name_and_value(arg) else {
                line.words.push(arg.to_owned());
                continue;
            };
            let mut value =
                || inline.or_else(|| args.next()).ok_or(format!("{name} needs a value"));
            let invalid = |_| format!("{name} takes a number");
            match name {
                "--brokers" => line.brokers = Some(value()?.to_owned()),
                "--api-urls" => line.admin = Some(value()?.to_owned()),
                "-X" | "--config-opt" => match value()?.split_once('=').unwrap_or_default() {
                    ("brokers", list) => line.brokers = Some(list.to_owned()),
                    ("admin.hosts", list) => line.admin = Some(list.to_owned()),
                    (other, _) => return Err(format!("-X {other}")),
                },
                "-p" | "--partitions" => {
                    line.shape.partitions = Some(value()?.parse().map_err(invalid)?)
                }
                "-r" | "--replicas" => {
                    line.shape.replication_factor = Some(value()?.parse().map_err(invalid)?);
                }
                "-c" | "--topic-config" => {
                    let pair = value()?.split_once(['=', ':']);
                    let (key, text) = pair.ok_or(format!("{name} takes KEY=VALUE"))?;
                    line.shape.configs.insert(key.to_owned(), text.to_owned());
                }
                "--if-not-exists" => line.accepts_existing = true,
                "-e" | "--exit-when-healthy" => line.waits = true,
                "-w" | "--watch" | "-v" | "--verbose" => {}
                _ => return Err(name.to_owned()),
            }
        }
        Ok(line)
    }

    /// A page of the admin port. As in `rpk`, that is on the host of the first broker unless it is named.
    async fn page(&self, path: &str) -> Result<Value, String> {
        let first =
            |list: &String| Address::parse(list.split(',').next().unwrap_or(list), ADMIN_PORT);
        let host = self.brokers.as_ref().map_or("127.0.0.1".to_owned(), |list| first(list).host);
        let address =
            self.admin.as_ref().map_or(format!("{host}:{ADMIN_PORT}"), |it| first(it).bare());
        let text = http::get(&DirectNet, &format!("http://{address}{path}"), None).await;
        Ok(serde_json::from_str(&text.map_err(|error| error.to_string())?).unwrap_or_default())
    }

    async fn connect(&self) -> Outcome<Admin> {
        let servers = match &self.brokers {
            Some(list) => {
                let all = list.split(',').map(|one| Address::parse(one, KAFKA_PORT).bare());
                all.collect::<Vec<_>>().join(",")
            }
            None => {
                let own = &self.page(admin_port::NODE).await.unwrap_or_default()["kafka_api"][0];
                let host =
                    own["address"].as_str().filter(|it| !matches!(*it, "" | "0.0.0.0" | "::"));
                let port = own["port"].as_u64().unwrap_or(KAFKA_PORT.into());
                format!("{}:{port}", host.unwrap_or("127.0.0.1"))
            }
        };
        let mut properties = Properties::default();
        properties.set("bootstrap.servers", servers);
        properties.set("default.api.timeout.ms", TIMEOUT_MS);
        properties.set("request.timeout.ms", TIMEOUT_MS);
        Ok(client_of(properties, "rpk")?.admin())
    }
}

/// Health checks look for `Healthy:` and `true` in one line.
async fn health(line: &Line) -> Outcome {
    loop {
        let outcome = line.page(admin_port::HEALTH).await.map(|page| page["is_healthy"] == true);
        if line.waits && outcome != Ok(true) {
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        let is_healthy = outcome.map_err(Failure::Message)?;
        print_line(&format!("{}\nHealthy:  {is_healthy}", heading("CLUSTER HEALTH OVERVIEW")))?;
        return if is_healthy { Ok(()) } else { Err(Failure::Code(1)) };
    }
}

async fn info(admin: &Admin) -> Outcome {
    let cluster = admin.describe_cluster().await?;
    let id = cluster.cluster_id.unwrap_or_default();
    print_line(&format!("{}\n{id}\n\n{}\nID  HOST  PORT", heading("CLUSTER"), heading("BROKERS")))?;
    for node in cluster.nodes {
        print_line(&format!("{}  {}  {}", node.id, node.address.host, node.address.port))?;
    }
    Ok(())
}

async fn list(admin: &Admin) -> Outcome {
    let topics = admin.describe_all_topics().await?;
    print_line("NAME  PARTITIONS  REPLICAS")?;
    for topic in topics.iter().filter(|topic| !topic.is_internal) {
        let replicas = topic.partitions.first().map_or(0, |first| first.replicas.len());
        print_line(&format!("{}  {}  {replicas}", topic.name, topic.partitions.len()))?;
    }
    Ok(())
}

async fn create(line: &Line, names: &[&str]) -> Outcome {
    let (admin, mut outcome) = (line.connect().await?, Ok(()));
    print_line("TOPIC  STATUS")?;
    for name in names {
        let topic = NewTopic { name: (*name).to_owned(), ..line.shape.clone() };
        let status = match admin.create_topic(&topic, false).await {
            Ok(()) => "OK".to_owned(),
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                if !line.accepts_existing {
                    outcome = Err(Failure::Code(1));
                }
                format!("TOPIC_ALREADY_EXISTS: {error}")
            }
            Err(error) => {
                outcome = Err(Failure::Code(1));
                error.to_string()
            }
        };
        print_line(&format!("{name}  {status}"))?;
    }
    outcome
}

fn heading(text: &str) -> String {
    format!("{text}\n{}", "=".repeat(text.len()))
}
