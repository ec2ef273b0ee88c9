//! `client-metrics`: shows and changes which metrics clients send (KIP-714), as
//! `kafka-client-metrics` does.

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use serde_json::{Map, Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{
    Arg, COMMAND_CONFIG, CommandLine, Format, Grammar, Parsed, REQUIRED_SERVER, Show,
};
use crate::output::print_line;
use crate::random_id::random_uuid;

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to manipulate and describe client metrics configurations.",
    options: &[
        ("alter", Arg::None, "Create or change a subscription.", Show::Yes),
        REQUIRED_SERVER,
        COMMAND_CONFIG,
        ("delete", Arg::None, "Delete a subscription.", Show::Yes),
        ("describe", Arg::None, "Show one subscription or all.", Show::Yes),
        Format::OPTION,
        Format::JSON,
        ("generate-name", Arg::None, "Use a new id as the name.", Show::Yes),
        (
            "interval",
            Arg::Text("push interval"),
            "How often clients send the metrics, in milliseconds. Empty for the default.",
            Show::Yes,
        ),
        ("list", Arg::None, "List the names of all subscriptions.", Show::Yes),
        (
            "match",
            Arg::Text("k1=v1,k2=v2"),
            "Only clients whose properties match these regular expressions: client_id, client_instance_id, client_software_name, client_software_version, client_source_address, client_source_port.",
            Show::Yes,
        ),
        ("metrics", Arg::Text("m1,m2"), "Prefixes of the names of metrics. * for all.", Show::Yes),
        ("name", Arg::Text("name"), "The name of the subscription.", Show::Yes),
    ],
};

/// Option, and the setting of the subscription.
const SETTINGS: [(&str, &str); 3] =
    [("interval", "interval.ms"), ("metrics", "metrics"), ("match", "match")];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    let actions = ["alter", "delete", "describe", "list"];
    if actions.iter().filter(|action| parsed.has(action)).count() != 1 {
        let text =
            "Command must include exactly one action: --alter, --delete, --describe or --list.";
        return Err(GRAMMAR.usage(text));
    }
    if !parsed.has("bootstrap-server") {
        return Err(Failure::usage("--bootstrap-server must be specified."));
    }
    for action in ["delete", "describe", "list"] {
        GRAMMAR.forbid(&parsed, action, &["generate-name", "interval", "match", "metrics"])?;
    }
    GRAMMAR.forbid(&parsed, "list", &["name"])?;
    let changes = changes(&parsed)?;
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    match block_on(execute(&admin, &parsed, changes)) {
        Err(Failure::Client(error)) => {
            print_line(&format!("Error while executing client metrics command : {error}"))?;
            Err(Failure::Reported(Blame::of(&error)))
        }
        outcome => outcome,
    }
}

/// The changes of `--alter`. An empty value resets a setting.
fn changes(parsed: &Parsed) -> Outcome<Vec<ConfigChange>> {
    let is_named = parsed.has("name");
    if parsed.has("alter") && is_named == parsed.has("generate-name") {
        let text = "One of --name or --generate-name must be specified with --alter.";
        return Err(Failure::usage(text));
    }
    if parsed.has("delete") && !is_named {
        let text = "A client metrics resource name must be specified with --delete.";
        return Err(Failure::usage(text));
    }
    let interval = parsed.value("interval")?.unwrap_or_default();
    if !interval.is_empty() && interval.parse::<i32>().is_err() {
        let text = "Invalid interval value. Enter an integer, or leave empty to reset.";
        return Err(Failure::usage(text));
    }
    let given = SETTINGS.into_iter().filter(|(option, _)| parsed.has(option));
    let changes = given.map(|(option, name)| {
        let value = parsed.values(option).collect::<Vec<_>>().join(",");
        let op = if value.is_empty() { AlterOp::Delete } else { AlterOp::Set };
        ConfigChange { name: name.to_owned(), value: Some(value), op }
    });
    Ok(changes.collect())
}

async fn execute(admin: &Admin, parsed: &Parsed, mut changes: Vec<ConfigChange>) -> Outcome {
    let subscription =
        |name: &str| ConfigResource { kind: ResourceType::ClientMetrics, name: name.to_owned() };
    let list = async || {
        let found = admin.list_config_resources(ResourceType::ClientMetrics).await?;
        Ok::<_, Failure>(found.into_iter().map(|it| it.name).collect::<Vec<_>>())
    };
    let name = match parsed.value("name")? {
        Some(name) => Some(name.to_owned()),
        None if parsed.has("generate-name") => Some(random_uuid().to_string()),
        None => None,
    };
    let format = Format::of(parsed)?;
    match name {
        _ if parsed.has("list") => match format {
            Format::Text => print_line(&list().await?.join("\n"))?,
            Format::Data(encoding) => encoding.print(&json!(list().await?))?,
        },
        Some(name) if parsed.has("alter") => {
            admin.alter_configs(&subscription(&name), &changes).await?;
            print_line(&format!("Altered client metrics config for {name}."))?;
        }
        Some(name) if parsed.has("delete") => {
            changes = SETTINGS
                .map(|(_, name)| ConfigChange {
                    name: name.to_owned(),
                    value: None,
                    op: AlterOp::Delete,
                })
                .into();
            admin.alter_configs(&subscription(&name), &changes).await?;
            print_line(&format!("Deleted client metrics config for {name}."))?;
        }
        name => {
            let mut names = list().await?;
            if let Some(name) = name {
                if !names.contains(&name) {
                    let text = format!(
                        "The client metric resource {name} doesn't exist and doesn't have dynamic config."
                    );
                    return match format {
                        Format::Text => Ok(print_line(&text)?),
                        Format::Data(_) => Err(Failure::Message(text)),
                    };
                }
                names = vec![name];
            }
            let mut described = Vec::new();
            for name in names {
                let entries = admin.describe_configs(&subscription(&name)).await?;
                if format != Format::Text {
                    let configs: Map<String, Value> =
                        entries.into_iter().map(|it| (it.name, json!(it.value))).collect();
                    described.push(json!({ "name": name, "configs": configs }));
                    continue;
                }
                print_line(&format!("Client metrics configs for {name} are:"))?;
                for entry in entries {
                    let value = entry.value.unwrap_or_else(|| "null".to_owned());
                    print_line(&format!("  {}={value}", entry.name))?;
                }
            }
            if let Format::Data(encoding) = format {
                encoding.print(&described.into())?;
            }
        }
    }
    Ok(())
}
