//! `configs`: describes and changes the configs of topics, brokers, groups and client metrics, and the
//! quotas and SCRAM credentials of clients, as `kafka-configs` does.

mod clients;

use std::io::Write;

use kalda_client::Admin;
use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType,
};
use serde_json::{Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on, properties_file};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, CommandLine, Format, Grammar, Parsed, Show,
};
use crate::output::{complain, print_line, stdout};

use clients::Clients;

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group",
    options: &[
        (
            "add-config",
            Arg::Text("k1=v1,k2=[v2,v3]"),
            "Configs to set; square brackets hold values with commas.",
            Show::Yes,
        ),
        ("add-config-file", Arg::Text("file"), "A properties file of configs to set.", Show::Yes),
        ("all", Arg::None, "Describe all configs, not only those that were set.", Show::Yes),
        ("alter", Arg::None, "Change configs.", Show::Yes),
        BOOTSTRAP_CONTROLLER,
        BOOTSTRAP_SERVER,
        ("broker", Arg::Text("id"), "A broker.", Show::Yes),
        ("broker-defaults", Arg::None, "The defaults of all brokers.", Show::Yes),
        ("broker-logger", Arg::Text("id"), "The log levels of a broker.", Show::Yes),
        ("client", Arg::Text("id"), "A client id.", Show::Yes),
        ("client-defaults", Arg::None, "The defaults of all client ids.", Show::Yes),
        ("client-metrics", Arg::Text("name"), "A client metrics subscription.", Show::Yes),
        (
            "command-config",
            Arg::Text("command config property file"),
            "A properties file with client settings.",
            Show::Yes,
        ),
        ("delete-config", Arg::Text("k1,k2"), "Configs to remove.", Show::Yes),
        ("describe", Arg::None, "Show configs.", Show::Yes),
        ("entity-default", Arg::None, "The defaults of the entity type.", Show::Yes),
        ("entity-name", Arg::Text("name"), "The name of the entity.", Show::Yes),
        (
            "entity-type",
            Arg::Text("type"),
            "topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups. Users and clients may be combined.",
            Show::Yes,
        ),
        ("force", Arg::None, "", Show::Old),
        Format::OPTION,
        ("group", Arg::Text("id"), "A group.", Show::Yes),
        ("ip", Arg::Text("address"), "An IP address.", Show::Yes),
        ("ip-defaults", Arg::None, "The defaults of all IP addresses.", Show::Yes),
        Format::JSON,
        ("topic", Arg::Text("topic"), "A topic.", Show::Yes),
        ("user", Arg::Text("name"), "A user.", Show::Yes),
        ("user-defaults", Arg::None, "The defaults of all users.", Show::Yes),
    ],
};

/// Type, `--entity-type`, short option, singular name.
const KINDS: [(ResourceType, &str, &str, &str); 5] = [
    (ResourceType::Topic, "topics", "topic", "topic"),
    (ResourceType::Broker, "brokers", "broker", "broker"),
    (ResourceType::BrokerLogger, "broker-loggers", "broker-logger", "broker-logger"),
    (ResourceType::ClientMetrics, "client-metrics", "client-metrics", "client-metric"),
    (ResourceType::Group, "groups", "group", "group"),
];

/// The entities of a call. Without a name: all entities of the type, or the default for all
/// brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Entity {
    kind: ResourceType,
    plural: &'static str,
    singular: &'static str,
    name: Option<String>,
}

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    if parsed.has("alter") == parsed.has("describe") {
        return Err(GRAMMAR.usage("Command must include exactly one action: --describe, --alter"));
    }
    let text = match (parsed.has("bootstrap-server"), parsed.has("bootstrap-controller")) {
        (true, true) => {
            "Only one of --bootstrap-server or --bootstrap-controller can be specified."
        }
        (false, false) => "Either --bootstrap-server or --bootstrap-controller must be specified.",
        _ => "",
    };
    if !text.is_empty() {
        return Err(GRAMMAR.usage(text));
    }
    match execute(&parsed) {
        Err(Failure::Client(error)) => {
            complain!("Error while executing config command with args '{}'", shown(&call.args));
            complain!("{}: {error}", error.exception_name());
            Err(Failure::Reported(Blame::of(&error)))
        }
        outcome => outcome,
    }
}

fn execute(parsed: &Parsed) -> Outcome {
    let admin = || Ok::<_, Failure>(admin_client(parsed, "adminclient-1")?.admin());
    let format = Format::of(parsed)?;
    if let Some(clients) = Clients::of(parsed)? {
        if parsed.has("alter") {
            let changes = clients.changes(parsed)?;
            return block_on(clients.alter(&admin()?, changes));
        }
        return block_on(clients.describe(&admin()?, format));
    }
    let entity = entity(parsed)?;
    if parsed.has("alter") {
        let changes = changes(parsed, &entity)?;
        return block_on(alter(&admin()?, &entity, changes));
    }
    block_on(describe(&admin()?, &entity, parsed.has("all"), format))
}

/// The arguments without what follows a password.
fn shown(args: &[String]) -> String {
    let shown = args.iter().map(|arg| match arg.find("password=") {
        Some(at) => format!("{}password=[hidden]", &arg[..at]),
        None => arg.clone(),
    });
    shown.collect::<Vec<_>>().join(" ")
}

fn entity(parsed: &Parsed) -> Outcome<Entity> {
    let of = |(kind, plural, _, singular), name| Entity { kind, plural, singular, name };
    if parsed.has("broker-defaults") {
        return Ok(of(KINDS[1], Some(String::new())));
    }
    for kind in KINDS {
        if let Some(name) = parsed.value(kind.2)? {
            return Ok(of(kind, Some(name.to_owned())));
        }
    }
    let Some(plural) = parsed.value("entity-type")? else {
        return Err(Failure::usage("At least one entity type must be specified"));
    };
    let Some(kind) = KINDS.into_iter().find(|kind| kind.1 == plural) else {
        return Err(Failure::usage(format!(
            "Invalid entity type {plural}, the entity type must be one of topics, clients, users, brokers, ips, broker-loggers, client-metrics, groups with a --bootstrap-server or --bootstrap-controller argument"
        )));
    };
    let name = match parsed.value("entity-name")? {
        Some(name) => Some(name.to_owned()),
        None => parsed.has("entity-default").then(String::new),
    };
    Ok(of(kind, name))
}

/// Parses `k1=v1,k2=[a,b]`. Brackets enclose values with commas.
fn split_configs(text: &str) -> Outcome<Vec<(String, String)>> {
    let invalid = || {
        Failure::usage(
            "Invalid entity config: all configs to be added must be in the format \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.",
        )
    };
    pairs(text).ok_or_else(invalid)
}

fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let mut pairs = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=')?;
        let (value, next) = match after.strip_prefix('[').and_then(|inner| inner.split_once(']')) {
            Some((value, next)) => (value, next),
            None => after.split_at(after.find(',').unwrap_or(after.len())),
        };
        if key.trim().is_empty() || key.contains(',') {
            return None;
        }
        pairs.push((key.trim().to_owned(), value.to_owned()));
        rest = next.trim_start().strip_prefix(',').unwrap_or(next).trim_start();
    }
    Some(pairs)
}

fn changes(parsed: &Parsed, entity: &Entity) -> Outcome<Vec<ConfigChange>> {
    if entity.name.is_none() {
        let plural = entity.plural;
        return Err(Failure::usage(format!(
            "An entity name must be specified with --alter of {plural}"
        )));
    }
    if !["add-config", "add-config-file", "delete-config"].iter().any(|name| parsed.has(name)) {
        return Err(Failure::usage(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        ));
    }
    let set =
        |name: String, value: String| ConfigChange { name, value: Some(value), op: AlterOp::Set };
    let mut changes = Vec::new();
    if let Some(path) = parsed.value("add-config-file")? {
        let file = properties_file(path)?;
        changes.extend(file.iter().map(|(key, value)| set(key.to_owned(), value.to_owned())));
    }
    if let Some(text) = parsed.value("add-config")? {
        let pairs = split_configs(text)?;
        changes.extend(pairs.into_iter().map(|(key, value)| set(key, value)));
    }
    for name in parsed.value("delete-config")?.unwrap_or_default().split(',') {
        let name = name.trim();
        if !name.is_empty() {
            changes.push(ConfigChange { name: name.to_owned(), value: None, op: AlterOp::Delete });
        }
    }
    Ok(changes)
}

/// Whether a value is set on the entity itself.
fn is_set_on(entity: &Entity, source: ConfigSource) -> bool {
    match (entity.kind, entity.name.as_deref()) {
        (ResourceType::Topic, _) => source == ConfigSource::DynamicTopic,
        (ResourceType::Broker, Some("")) => source == ConfigSource::DynamicDefaultBroker,
        (ResourceType::Broker, _) => source == ConfigSource::DynamicBroker,
        (ResourceType::BrokerLogger, _) => source == ConfigSource::DynamicBrokerLogger,
        (ResourceType::ClientMetrics, _) => source == ConfigSource::ClientMetrics,
        (ResourceType::Group, _) => source == ConfigSource::Group,
    }
}

async fn alter(admin: &Admin, entity: &Entity, changes: Vec<ConfigChange>) -> Outcome {
    let name = entity.name.clone().unwrap_or_default();
    let resource = ConfigResource { kind: entity.kind, name: name.clone() };
    admin.alter_configs(&resource, &changes).await?;
    let line = match name.as_str() {
        "" => format!("Completed updating default config for {} in the cluster.", entity.plural),
        name => format!("Completed updating config for {} {name}.", entity.singular),
    };
    Ok(print_line(&line)?)
}

/// The entities that a call without a name describes.
async fn all_names(admin: &Admin, kind: ResourceType) -> Outcome<Vec<String>> {
    Ok(match kind {
        ResourceType::Topic => {
            admin.list_topics().await?.into_iter().map(|topic| topic.name).collect()
        }
        ResourceType::Broker => {
            let nodes = admin.nodes().await?;
            nodes.iter().map(|node| node.id.to_string()).chain([String::new()]).collect()
        }
        ResourceType::BrokerLogger => {
            let message = "An entity name must be specified with --describe of broker-loggers";
            return Err(Failure::usage(message));
        }
        ResourceType::ClientMetrics | ResourceType::Group => {
            admin.list_config_resources(kind).await?.into_iter().map(|it| it.name).collect()
        }
    })
}

async fn describe(admin: &Admin, entity: &Entity, all: bool, format: Format) -> Outcome {
    let names = match &entity.name {
        None => all_names(admin, entity.kind).await?,
        Some(name) => {
            // The broker does not say whether a topic or another broker exists.
            let exists = match entity.kind {
                ResourceType::Topic => all_names(admin, ResourceType::Topic).await?.contains(name),
                ResourceType::Broker | ResourceType::BrokerLogger => {
                    all_names(admin, ResourceType::Broker).await?.contains(name)
                }
                ResourceType::ClientMetrics | ResourceType::Group => true,
            };
            if !exists {
                let singular = entity.singular;
                let absent = format!(
                    "The {singular} '{name}' doesn't exist and doesn't have dynamic config."
                );
                return match format {
                    Format::Text => Ok(print_line(&absent)?),
                    Format::Data(_) => Err(Failure::Message(absent)),
                };
            }
            vec![name.clone()]
        }
    };
    let mut output = stdout();
    let mut described = Vec::new();
    for name in names {
        let entity = Entity { name: Some(name.clone()), ..entity.clone() };
        let resource = ConfigResource { kind: entity.kind, name };
        let mut entries = admin.describe_configs(&resource).await?;
        entries.retain(|entry| all || is_set_on(&entity, entry.source));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        match format {
            Format::Text => output.write_all(text(&entity, &entries, all).as_bytes())?,
            Format::Data(_) => described.push(to_json(&entity, &entries)),
        }
    }
    if let Format::Data(encoding) = format {
        output.write_all(encoding.text(&described.into()).as_bytes())?;
    }
    Ok(output.flush()?)
}

fn to_json(entity: &Entity, entries: &[ConfigEntry]) -> Value {
    let configs = entries.iter().map(|entry| {
        json!({
            "name": entry.name,
            "value": entry.value,
            "source": entry.source.name(),
            "sensitive": entry.is_sensitive,
            "readOnly": entry.is_read_only,
        })
    });
    json!({
        "type": entity.singular,
        "name": entity.name,
        "configs": configs.collect::<Vec<_>>(),
    })
}

fn text(entity: &Entity, entries: &[ConfigEntry], all: bool) -> String {
    let which = if all { "All" } else { "Dynamic" };
    let mut text = match entity.name.as_deref() {
        None | Some("") => format!("Default configs for {} in the cluster are:\n", entity.plural),
        Some(name) => format!("{which} configs for {} {name} are:\n", entity.singular),
    };
    for entry in entries {
        let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
        let synonyms: Vec<String> = entry
            .synonyms
            .iter()
            .map(|(source, key, set)| format!("{}:{key}={}", source.name(), value(set)))
            .collect();
        text.push_str(&format!(
            "  {}={} sensitive={} synonyms={{{}}}\n",
            entry.name,
            value(&entry.value),
            entry.is_sensitive,
            synonyms.join(", ")
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_in_brackets_may_contain_commas() {
        let pairs = split_configs("retention.ms=1000,cleanup.policy=[compact,delete],a=").unwrap();
        let pairs: Vec<_> = pairs.iter().map(|(k, v)| (&**k, &**v)).collect();
        assert_eq!(
            pairs,
            [("retention.ms", "1000"), ("cleanup.policy", "compact,delete"), ("a", "")]
        );
        assert!(split_configs("retention.ms").is_err());
        assert!(split_configs("a=1,b").is_err());
    }

    #[test]
    fn errors_do_not_repeat_passwords() {
        let args = ["--add-config", "SCRAM-SHA-256=[iterations=5000,password=secret]"];
        let shown = shown(&args.map(str::to_owned));
        assert_eq!(shown, "--add-config SCRAM-SHA-256=[iterations=5000,password=[hidden]");
    }

    #[test]
    fn descriptions_match_kafka() {
        let entity = Entity {
            kind: ResourceType::Topic,
            plural: "topics",
            singular: "topic",
            name: Some("web_log".to_owned()),
        };
        let entry = |name: &str, value: &str, source| ConfigEntry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
            is_sensitive: false,
            is_read_only: false,
            synonyms: vec![
                (source, name.to_owned(), Some(value.to_owned())),
                (ConfigSource::Default, format!("log.{name}"), Some("x".to_owned())),
            ],
        };
        let entries = [entry("segment.bytes", "5", ConfigSource::DynamicTopic)];
        assert_eq!(
            text(&entity, &entries, false),
            "Dynamic configs for topic web_log are:\n  segment.bytes=5 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:segment.bytes=5, DEFAULT_CONFIG:log.segment.bytes=x}\n"
        );
        assert!(text(&entity, &entries, true).starts_with("All configs for topic web_log are:\n"));
        let value = to_json(&entity, &entries);
        assert_eq!(value["configs"][0]["source"], "DYNAMIC_TOPIC_CONFIG");
    }
}
