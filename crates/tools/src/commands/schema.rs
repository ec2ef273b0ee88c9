//! `kalda schema`: the built-in registry, through Kafka's port and with its login.

use std::time::Duration;

use kalda_client::Client;
use kalda_inspect::reader::{Selection, Start, Step};
use kalda_inspect::schemas::copy::Plan;
use kalda_inspect::schemas::{Sample, SchemaError, Schemas, percent};
use serde_json::{Value, json};

use super::args::{dry_run, flag, json, number, operand, operands, option, yes};
use super::{Command, Request};
use crate::commands::schema_file::{Hints, SchemaFile};
use crate::commands::with_schema::other_registry;
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{COMMAND_CONFIG, Format};
use crate::output::complain;
use crate::report::{counted, print};
use crate::table;

const SAMPLE_DEFAULT: u32 = 10_000;

pub(super) fn command() -> Command {
    Command::noun("schema", "Manages the schemas of the built-in registry.").verbs([
        Command::of_cluster("register", "Adds an .avsc, .proto or .json file as the next version of a subject.", register)
            .example("schema register orders-value order.avsc")
            .args([
                operand("SUBJECT"),
                operand("FILE"),
                option("reference", "NAME=SUBJECT[@VERSION]", "Use a registered schema for this import, type or $ref, and not a file. Can be repeated."),
                option("type", "avro|json|protobuf", "The format. (default: what the file shows)"),
                dry_run(),
                json(),
            ]),
        Command::of_cluster("infer", "Proposes a JSON Schema for the plain JSON in a topic.", infer)
            .example("schema infer clicks --register")
            .args([
                operand("TOPIC"),
                number("sample", "COUNT", "How many of the newest offsets to read. The default is 10000."),
                flag("register", "Register the schema in TOPIC-value."),
                dry_run(),
                json(),
            ]),
        Command::of_cluster("list", "Lists the subjects, or the versions of one.", list)
            .example("schema list orders-value")
            .args([operand("SUBJECT").required(false), json()]),
        Command::of_cluster("describe", "Shows the compatibility of a subject, its versions and its latest schema.", describe)
            .example("schema describe orders-value")
            .args([operand("SUBJECT"), json()]),
        Command::of_cluster("get", "Prints a version of a subject, or the latest.", get)
            .example("schema get orders-value 2")
            .args([
                operand("SUBJECT"),
                operand("VERSION").required(false),
                json(),
            ]),
        Command::of_cluster("compatibility", "Shows or sets which changes a subject accepts.", compatibility)
            .notes("The levels are NONE, BACKWARD, FORWARD and FULL, the last three also with _TRANSITIVE.")
            .example("schema compatibility orders-value FULL")
            .args([
                operand("SUBJECT"),
                operand("LEVEL").required(false),
                dry_run(),
                json(),
            ]),
        Command::of_cluster("delete", "Deletes a subject, or one version. Records with its ids stay readable.", delete)
            .example("schema delete orders-value")
            .args([
                operand("SUBJECT"),
                operand("VERSION").required(false),
                dry_run(),
                yes(),
                json(),
            ]),
        Command::of_cluster("undelete", "Brings back deleted versions of a subject, with their numbers and ids.", undelete)
            .notes("Without a VERSION, it brings back all of them.")
            .needs("AlterConfigs on the registry, and Write and Delete on the subject")
            .example("schema undelete orders-value")
            .args([operand("SUBJECT"), operands("VERSION").required(false), dry_run(), json()]),
        Command::of_cluster("copy", "Copies another registry with its ids, deleted versions and settings.", copy)
            .notes("It can be repeated, and changes nothing if an id here belongs to another schema.")
            .example("schema copy https://old-registry:8081")
            .args([
                operand("URL"),
                option("source-config", "FILE", "A properties file with basic.auth.user.info, bearer.auth.token or schema.registry.ssl.* for the URL."),
                flag("verify", "Only compare, and fail if this cluster lacks something."),
                dry_run(),
                json(),
            ]),
    ])
}

fn send(request: &Request, method: &str, path: &str, body: Option<&Value>) -> Outcome<Value> {
    request
        .connected(async |client| Schemas::send(client, method, path, body).await.map_err(failure))
}

/// Sends a change, which the registry only checks in a dry run.
fn change(request: &Request, method: &str, path: &str, body: Option<&Value>) -> Outcome<Value> {
    if !request.is_dry_run() {
        return send(request, method, path, body);
    }
    request.connected(async |client| {
        match Schemas::send(client, method, &format!("/dry-run{path}"), body).await {
            Err(SchemaError { code: 404, .. }) => {
                complain!("This cluster is too old to check your rights in a dry run.");
                Ok(Value::Null)
            }
            checked => checked.map_err(failure),
        }
    })
}

fn failure(SchemaError { message, .. }: SchemaError) -> Failure {
    Failure::Message(message)
}

fn subject(request: &Request) -> String {
    percent::encode(request.name()).to_string()
}

fn version_path(request: &Request) -> String {
    let version = request.words.get(1).map_or("latest", |it| it);
    format!("/subjects/{}/versions/{}", subject(request), percent::encode(version))
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn lines(list: &Value) -> String {
    Vec::from_iter(list.as_array().into_iter().flatten().map(text_of)).join("\n")
}

fn register(request: &Request) -> Outcome {
    let file = SchemaFile::read_with(&request.words[1], Hints::of(&request.parsed)?)?;
    let body = request.connected(async |client| {
        let schemas = Schemas::of_cluster(client.clone());
        match request.is_dry_run() {
            true => file.find_imports(&schemas).await,
            false => file.register_imports(&schemas).await,
        }
    })?;
    add_version(request, request.name(), body)
}

fn add_version(request: &Request, name: &str, body: Value) -> Outcome {
    let path = format!("/subjects/{}/versions", percent::encode(name));
    if request.is_dry_run() {
        let verdict =
            send(request, "POST", &format!("/compatibility{path}?verbose=true"), Some(&body))?;
        if verdict["is_compatible"] != true {
            return Err(Failure::Message(lines(&verdict["messages"])));
        }
        change(request, "POST", &path, Some(&body))?;
        return request.report(
            ["Registered", "register"],
            &format!("the schema in {name}"),
            json!({ "subject": name }),
        );
    }
    let added = send(request, "POST", &path, Some(&body))?;
    let (id, version) = (&added["id"], &added["version"]);
    let data = json!({ "subject": name, "id": id, "version": version });
    request.report(
        ["Registered", "register"],
        &format!("version {version} of {name} with the id {id}"),
        data,
    )
}

fn infer(request: &Request) -> Outcome {
    let (topic, count) =
        (request.name(), request.parsed.number::<u32>("sample")?.unwrap_or(SAMPLE_DEFAULT));
    let subject = request.connected(async |client| Ok(value_subject(client, topic).await))?;
    let mut sample = match request.parsed.has("register") {
        true => request.connected(async |client| registered_sample(client, &subject).await)?,
        false => Sample::default(),
    };
    let (mut objects, mut others) = (0, 0);
    let add = |value: &[u8]| if sample.add(value) { objects += 1 } else { others += 1 };
    let mut properties = gather(&request.parsed, &[COMMAND_CONFIG.0], &[])?;
    properties.set("isolation.level", "read_committed");
    block_on(async {
        newest_values(&client(&request.parsed, properties, "kalda")?, topic, count, add).await
    })?;
    if objects == 0 {
        return Err(Failure::Message(format!(
            "The newest records of {topic} have no plain JSON object."
        )));
    } else if others > 0 {
        complain!("Left out {} without a plain JSON object.", counted(others, "record"));
    }
    let schema = sample.schema();
    if !request.parsed.has("register") {
        return print(Format::of(&request.parsed)?, &format!("{schema:#}"), &schema);
    }
    let body = json!({ "schemaType": "JSON", "schema": schema.to_string() });
    add_version(request, &subject, body)
}

/// A view has the schemas of its source. A user who cannot read settings gets the topic's own subject.
async fn value_subject(client: &Client, topic: &str) -> String {
    let sources = client.admin().topic_config(&[topic.to_owned()], "view.source").await;
    let source = sources.unwrap_or_default().remove(topic).filter(|it| !it.is_empty());
    format!("{}-value", source.as_deref().unwrap_or(topic))
}

/// A new version must keep the properties that the newest records happen to lack, or their columns would stay empty.
async fn registered_sample(client: &Client, subject: &str) -> Outcome<Sample> {
    let path = format!("/subjects/{}/versions/latest", percent::encode(subject));
    let latest = match Schemas::send(client, "GET", &path, None).await {
        Err(error) if error.status() == 404 => return Ok(Sample::default()),
        latest => latest.map_err(failure)?,
    };
    let schema = latest["schema"].as_str().and_then(|it| serde_json::from_str(it).ok());
    schema.as_ref().and_then(Sample::of_schema).ok_or_else(|| {
        Failure::Message(format!(
            "{subject} has a schema that was not inferred. Leave out --register, and add what is new to that schema."
        ))
    })
}

/// Reads an equal share of `count` offsets at the end of each partition.
async fn newest_values(
    client: &Client,
    topic: &str,
    count: u32,
    mut visit: impl FnMut(&[u8]),
) -> Outcome {
    let partitions = client.admin().describe_topic(&topic.into(), i32::MAX).await?.partitions.len();
    let start = Start::BeforeEnd(count.div_ceil(partitions.max(1) as u32).into());
    let mut reader =
        crate::reading::open(client, Selection { start, ..Selection::of(topic) }).await?;
    loop {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) => {
                records.iter().filter_map(|it| it.value.as_deref()).for_each(&mut visit)
            }
            Step::Missing(gap) => complain!("The sample lacks records: {gap}."),
            Step::End => return Ok(()),
        }
    }
}

fn list(request: &Request) -> Outcome {
    let path = match request.words.is_empty() {
        true => "/subjects".to_owned(),
        false => format!("/subjects/{}/versions", subject(request)),
    };
    let all = send(request, "GET", &path, None)?;
    print(Format::of(&request.parsed)?, &lines(&all), &all)
}

fn describe(request: &Request) -> Outcome {
    const COLUMNS: [&str; 3] = ["VERSION", "ID", "FORMAT"];
    let (name, subject) = (request.name(), subject(request));
    request.connected(async |client| {
        let get = async |path: String| Schemas::send(client, "GET", &path, None).await.map_err(failure);
        let versions = get(format!("/subjects/{subject}/versions")).await?;
        let (mut rows, mut schema) = (Vec::new(), String::new());
        for version in versions.as_array().into_iter().flatten() {
            let found = get(format!("/subjects/{subject}/versions/{version}")).await?;
            let format = found["schemaType"].as_str().unwrap_or("AVRO");
            rows.push(table::cells![version, found["id"], format]);
            schema = text_of(&found["schema"]);
        }
        let config = get(format!("/config/{subject}?defaultToGlobal=true")).await?;
        let (level, list) = (text_of(&config["compatibilityLevel"]), table::render(&COLUMNS, &table::texts(&rows)));
        let text = format!("Subject:       {name}\nCompatibility: {level}\n\n{list}\n{schema}");
        let data = json!({
            "subject": name, "compatibility": level, "versions": table::records(&COLUMNS, &rows), "schema": schema,
        });
        print(Format::of(&request.parsed)?, text.trim_end(), &data)
    })
}

fn get(request: &Request) -> Outcome {
    let found = send(request, "GET", &version_path(request), None)?;
    print(Format::of(&request.parsed)?, text_of(&found["schema"]).trim_end(), &found)
}

fn compatibility(request: &Request) -> Outcome {
    let (path, name) = (format!("/config/{}", subject(request)), request.name());
    let Some(level) = request.words.get(1).map(|it| it.to_uppercase()) else {
        let config = send(request, "GET", &format!("{path}?defaultToGlobal=true"), None)?;
        return print(
            Format::of(&request.parsed)?,
            &text_of(&config["compatibilityLevel"]),
            &config,
        );
    };
    change(request, "PUT", &path, Some(&json!({ "compatibility": level })))?;
    let data = json!({ "subject": name, "compatibility": level });
    request.report(["Set", "set"], &format!("the compatibility of {name} to {level}"), data)
}

fn delete(request: &Request) -> Outcome {
    let (found, name) = (send(request, "GET", &version_path(request), None)?, request.name());
    // `latest` may be another version by the time that a person has answered.
    let version = request.words.get(1).map(|_| &found["version"]);
    let (what, rest) = match version {
        Some(version) => (format!("version {version} of {name}"), format!("/versions/{version}")),
        None => (format!("all versions of {name}"), String::new()),
    };
    request.confirm(&format!("Delete {what}"))?;
    change(request, "DELETE", &format!("/subjects/{}{rest}", subject(request)), None)?;
    request.report(["Deleted", "delete"], &what, json!({ "subject": name, "version": version }))
}

fn undelete(request: &Request) -> Outcome {
    let (path, name) = (format!("/subjects/{}/versions", subject(request)), request.name());
    let deleted = send(request, "GET", &format!("{path}?deletedOnly=true"), None)?;
    let mut versions = deleted.as_array().cloned().unwrap_or_default();
    let asked = &request.words[1..];
    let numbers = Vec::from_iter(versions.iter().map(ToString::to_string));
    if let Some(other) = asked.iter().find(|word| !numbers.contains(word)) {
        return Err(Failure::Message(format!("{name} has no deleted version {other}.")));
    } else if versions.is_empty() {
        return Err(Failure::Message(format!("{name} has no deleted versions.")));
    }
    versions.retain(|version| asked.is_empty() || asked.contains(&version.to_string()));
    for version in &versions {
        let mut stored = send(request, "GET", &format!("{path}/{version}?deleted=true"), None)?;
        stored["deleted"] = false.into();
        change(request, "PUT", &format!("{path}/{version}"), Some(&stored))?;
    }
    let numbers = Vec::from_iter(versions.iter().map(Value::to_string)).join(", ");
    let data = json!({ "subject": name, "versions": versions });
    request.report(["Undeleted", "undelete"], &format!("version {numbers} of {name}"), data)
}

fn copy(request: &Request) -> Outcome {
    let source = other_registry(request.name(), &request.parsed)?;
    let only_compares = request.parsed.has("verify");
    let (plan, differences) = request.connected(async |client| {
        let copying = async {
            let (target, listing) = (client.admin(), source.list().await?);
            let plan = Plan::new(&listing, &target).await?;
            let differences = if only_compares {
                plan.differences()
            } else if request.is_dry_run() {
                plan.check().map(|()| Vec::new())?
            } else {
                plan.perform(&target).await?;
                Plan::new(&listing, &target).await?.differences()
            };
            Ok((plan, differences))
        };
        copying.await.map_err(failure)
    })?;
    if request.is_dry_run() && !only_compares && !plan.steps.is_empty() {
        // It needs the same right as a copy.
        change(request, "PUT", "/mode", Some(&json!({ "mode": "READWRITE" })))?;
    }
    plan.notes.iter().for_each(|note| complain!("{note}."));
    let steps = plan.steps.iter().filter(|_| !only_compares).map(ToString::to_string);
    let steps = Vec::from_iter(steps);
    let verb = if request.is_dry_run() { "Would copy" } else { "Copied" };
    let mut lines = Vec::from_iter(steps.iter().map(|step| format!("{verb} {step}.")));
    lines.extend(differences.iter().map(|text| format!("Difference: {text}")));
    if differences.is_empty() && (steps.is_empty() || !request.is_dry_run()) {
        let versions = counted(plan.versions as u64, "version");
        lines.push(format!("This cluster has the settings and the {versions} of the source."));
    }
    let data = json!({
        "versions": plan.versions, "copied": steps, "differences": differences, "dryRun": request.is_dry_run(),
    });
    print(Format::of(&request.parsed)?, &lines.join("\n"), &data)?;
    if differences.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}
