//! `kalda topic`. A name is always a name, and never a pattern as in Kafka's tool.

use std::collections::BTreeMap;

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, NewTopic, Operation, ResourceKind, TopicListing,
    TopicRef,
};
use kalda_client::{Admin, Error, ErrorCode, OffsetSpec, TopicPartition};
use kalda_moves::empty::Emptying;
use kalda_moves::kinds::{self, is_internal};
use serde_json::json;

use super::request::unknown;
use super::{DRY_RUN, JSON, Request, Verb, YES};
use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Format, Opt, Show, name_of};
use crate::output::complain;
use crate::table::print_table;

const PARTITIONS: Opt =
    ("partitions", Arg::Int("count"), "-p: The number of partitions.", Show::Yes);
const REPLICAS: Opt =
    ("replicas", Arg::Int("count"), "-r: The number of replicas of each partition.", Show::Yes);
const CONFIG: Opt = (
    "config",
    Arg::Text("name=value"),
    "-c: A setting, such as retention.ms=7d or retention.bytes=1GB. Can be repeated.",
    Show::Yes,
);
const UNSET: Opt = (
    "unset",
    Arg::Text("name"),
    "A setting that gets its default again. Can be repeated.",
    Show::Yes,
);
const IF_NOT_EXISTS: Opt =
    ("if-not-exists", Arg::None, "Leave a topic that exists as it is.", Show::Yes);
const OFFSETS: Opt =
    ("offsets", Arg::None, "Show where each partition begins and ends instead.", Show::Yes);
const INTERNAL: Opt = ("internal", Arg::None, "Also list internal topics.", Show::Yes);

const VERBS: &[Verb] = &[
    cluster_verb!("topic" "create" " TOPIC...", "Creates topics. What you leave out has the default of the cluster.\nA view shows the records of another topic: -c view.source=orders -c view.filter=key=eu",
        " orders -p 3 -c retention.ms=7d", [PARTITIONS, REPLICAS, CONFIG, IF_NOT_EXISTS, DRY_RUN, JSON], create),
    cluster_verb!("topic" "list" "", "Lists the topics with their partitions and replicas.",
        " --json", [INTERNAL, JSON], list),
    cluster_verb!("topic" "describe" " TOPIC", "Shows the partitions of a topic, and the settings that are not the default.",
        " orders --offsets", [OFFSETS, JSON], describe),
    cluster_verb!("topic" "alter" " TOPIC", "Changes settings, or adds partitions. New partitions change where keys go.",
        " orders -c retention.ms=30d", [PARTITIONS, CONFIG, UNSET, DRY_RUN, YES, JSON], alter),
    cluster_verb!("topic" "empty" " TOPIC", "Deletes all records of a topic. The topic and its offsets stay.",
        " orders", [DRY_RUN, YES, JSON], empty),
    cluster_verb!("topic" "delete" " TOPIC...", "Deletes topics with all their records.",
        " orders", [DRY_RUN, YES, JSON], delete),
];

/// The verbs of [`crate::topic`] that take `--topic`.
const OF_RECORDS: [&str; 5] = ["copy", "export", "erase", "resend", "shrink"];

/// The settings that decide which records a broker deletes.
const DELETING: [&str; 4] =
    ["retention.ms", "retention.bytes", "cleanup.policy", "iceberg.retention.ms"];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    if let Some(verb) = super::named(VERBS, call) {
        return verb.call(call);
    }
    let mut call = call.clone();
    let has_topic = call.args.iter().any(|it| matches!(name_of(it), Some("topic" | "t")));
    let is_known =
        |word: &str| word.starts_with('-') || word == "import" || OF_RECORDS.contains(&word);
    match &call.args[..] {
        [verb, name, ..]
            if OF_RECORDS.contains(&&**verb) && !has_topic && !name.starts_with('-') =>
        {
            call.args[1].insert_str(0, "--topic=");
        }
        [] => call.args.push("--help".to_owned()),
        [word, rest @ ..]
            if !is_known(word)
                && !rest.iter().any(|it| it == "import" || OF_RECORDS.contains(&&**it)) =>
        {
            let verbs = VERBS.iter().map(|it| it.name).chain(OF_RECORDS).chain(["import"]);
            return Err(Failure::usage(match crate::options::nearest(word, verbs) {
                Some(near) => format!("{word} is not a verb of topic; did you mean {near}?"),
                None => format!("{word} is not a verb of topic. `kalda topic --help` lists them."),
            }));
        }
        _ => {}
    }
    crate::topic::run(&call)
}

/// The topics of the request. All must exist before anything changes.
async fn existing(request: &Request, admin: &Admin) -> Outcome<Vec<TopicListing>> {
    let all = admin.list_topics().await?;
    let find = |name: &String| {
        let found = all.iter().find(|it| it.name == *name).cloned();
        found.ok_or_else(|| unknown("topic", name, all.iter().map(|it| &*it.name)))
    };
    request.words.iter().map(find).collect()
}

fn refuse_internal(request: &Request, tool: &str) -> Outcome {
    match request.words.iter().find(|it| is_internal(it)) {
        Some(name) => Err(Failure::Message(format!(
            "{name} holds state of the cluster. If you mean it, use `kalda {tool}`."
        ))),
        None => Ok(()),
    }
}

fn create(request: &Request) -> Outcome {
    let (parsed, configs) = (&request.parsed, crate::restore::settings(&request.parsed)?);
    let (partitions, replication_factor) =
        (parsed.number(PARTITIONS.0)?, parsed.number(REPLICAS.0)?);
    let model = NewTopic { partitions, replication_factor, configs, ..NewTopic::default() };
    request.connected(async |client| {
        let (admin, mut wanted) = (client.admin(), Vec::new());
        for name in &request.words {
            let topic = NewTopic { name: name.clone(), ..model.clone() };
            match admin.create_topic(&topic, true).await {
                Err(Error::Api { code: ErrorCode::TopicAlreadyExists, .. })
                    if parsed.has(IF_NOT_EXISTS.0) =>
                {
                    complain!("The topic {name} exists.");
                }
                checked => wanted.push(checked.map(|()| topic)?),
            }
        }
        kalda_moves::totals::check(&admin, &Vec::from_iter(&wanted)).await?;
        for topic in wanted {
            if !request.is_dry_run() {
                admin.create_topic(&topic, false).await?;
            }
            request.report(
                ["Created", "create"],
                &format!("topic {}", topic.name),
                json!({ "topic": topic.name }),
            )?;
        }
        Ok(())
    })
}

fn list(request: &Request) -> Outcome {
    let mut topics =
        request.connected(async |client| Ok(client.admin().describe_all_topics().await?))?;
    topics.retain(|it| !is_internal(&it.name) || request.parsed.has(INTERNAL.0));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let rows = topics.into_iter().map(|it| {
        let replicas = it.partitions.first().map_or(0, |first| first.replicas.len());
        vec![it.name, it.partitions.len().to_string(), replicas.to_string()]
    });
    print_table(
        Format::of(&request.parsed)?,
        &["TOPIC", "PARTITIONS", "REPLICAS"],
        &Vec::from_iter(rows),
    )
}

fn describe(request: &Request) -> Outcome {
    request.connected(async |client| existing(request, &client.admin()).await)?;
    if request.parsed.has(OFFSETS.0) {
        return offsets(request);
    }
    let format = if request.parsed.has(JSON.0) { "--format=json" } else { "--format=table" };
    let topic = format!("--topic={}", regex_lite::escape(request.name()));
    request.hand_over(crate::topics::run, &["--describe", &topic, format], &[])?;
    if request.parsed.has(JSON.0) {
        return Ok(());
    }
    let table = request.connected(async |client| {
        Ok(kalda_moves::jobs::of_table(&client.admin(), request.name()).await)
    })?;
    table.map_or(Ok(()), |job| {
        let line = format!("\nIceberg table {}: {}", job.id, job.detail);
        crate::backup::print(Format::of(&request.parsed)?, &line, &serde_json::Value::Null)
    })
}

fn offsets(request: &Request) -> Outcome {
    let rows = request.connected(async |client| {
        let admin = client.admin();
        let count = admin.describe_topic(&request.name().into(), i32::MAX).await?.partitions.len();
        let all = (0..).take(count).map(|it| TopicPartition::new(request.name(), it));
        let mut rows = Vec::from_iter(all.clone().map(|it| vec![it.partition.to_string()]));
        for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
            let listed = admin.list_offsets(&all.clone().map(|it| (it, spec)).collect()).await?;
            for (row, listed) in rows.iter_mut().zip(listed.into_values()) {
                row.push(listed?.offset.map_or("-".to_owned(), |it| it.to_string()));
            }
        }
        Ok(rows)
    })?;
    print_table(Format::of(&request.parsed)?, &["PARTITION", "START", "END"], &rows)
}

fn alter(request: &Request) -> Outcome {
    let (name, count) = (request.name(), request.parsed.number::<i32>(PARTITIONS.0)?);
    let set = crate::restore::settings(&request.parsed)?
        .into_iter()
        .map(|(name, value)| ConfigChange { name, value: Some(value), op: AlterOp::Set });
    let unset = request.parsed.values(UNSET.0).map(|name| ConfigChange {
        name: name.to_owned(),
        value: None,
        op: AlterOp::Delete,
    });
    let changes = Vec::from_iter(set.chain(unset));
    if changes.is_empty() && count.is_none() {
        return Err(Failure::usage("Name a change with -c, --unset or -p."));
    }
    let parts = changes
        .iter()
        .map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or("default")));
    let parts = Vec::from_iter(count.map(|it| format!("{it} partitions")).into_iter().chain(parts));
    let what = format!("topic {name} to {}", parts.join(", "));
    request.connected(async |client| {
        let (admin, resource) = (client.admin(), ConfigResource::topic(name));
        existing(request, &admin).await?;
        let present = admin.partition_counts(&request.words).await?.into_values().next();
        if let Some(count) = count.filter(|it| Some(*it) < present) {
            return Err(Failure::Message(format!(
                "For fewer partitions, run: kalda topic shrink {name} --partitions {count}"
            )));
        }
        // Partitions cannot be taken back, so both changes are checked first.
        let count = count.filter(|it| Some(*it) != present);
        if let Some(count) = count {
            admin.check_partitions(name, count, &[]).await?;
        }
        if !changes.is_empty() {
            admin.check_configs(&resource, &changes).await?;
            // The broker accepts the deletion of any name.
            let known = admin.describe_configs(&resource).await?;
            if let Some(typo) =
                request.parsed.values(UNSET.0).find(|name| known.iter().all(|it| it.name != *name))
            {
                return Err(Failure::Message(format!(
                    "{typo} is not a setting of the topic {name}."
                )));
            }
            if changes.iter().any(|it| DELETING.contains(&&*it.name)) {
                request.confirm(&format!("This can delete records. Change {what}"))?;
            }
            if !request.is_dry_run() {
                admin.alter_configs(&resource, &changes).await?;
            }
        }
        match count.filter(|_| !request.is_dry_run()) {
            Some(count) => Ok(admin.create_partitions(name, count, &[]).await?),
            None => Ok(()),
        }
    })?;
    let configs = BTreeMap::from_iter(changes.iter().map(|it| (&it.name, &it.value)));
    let data = json!({ "topic": name, "partitions": count, "configs": configs });
    request.report(["Changed", "change"], &what, data)
}

fn empty(request: &Request) -> Outcome {
    refuse_internal(request, "delete-records")?;
    let name = request.name();
    request.connected(async |client| {
        let admin = client.admin();
        let id = existing(request, &admin).await?[0].id;
        request.check_right(&admin, Operation::Delete, (ResourceKind::Topic, name)).await?;
        if request.will_ask() {
            Emptying::prepare(&admin, name, id).await?;
            request.confirm(&format!("Delete all records of the topic {name}"))?;
        }
        let emptying = Emptying::prepare(&admin, name, id).await?;
        if !request.is_dry_run() {
            emptying.perform(&admin).await?;
        }
        request.report(["Emptied", "empty"], &format!("topic {name}"), json!({ "topic": name }))
    })
}

fn delete(request: &Request) -> Outcome {
    refuse_internal(request, "topics --delete")?;
    request.connected(async |client| {
        let admin = client.admin();
        let mut topics = existing(request, &admin).await?;
        for name in &request.words {
            request.check_right(&admin, Operation::Delete, (ResourceKind::Topic, name)).await?;
        }
        if request.is_dry_run() || topics.len() > 1 {
            let views = views_among(request, &admin).await?;
            topics.sort_by_key(|it| !views.contains(&it.name));
        }
        request.confirm(&format!("Delete {} with all records", request.words.join(", ")))?;
        for TopicListing { name, id, .. } in topics {
            if !request.is_dry_run() {
                // The name may belong to another topic by the time that a person has answered.
                admin
                    .delete_topic(if id.is_zero() {
                        TopicRef::Name(name.clone())
                    } else {
                        TopicRef::Id(id)
                    })
                    .await?;
            }
            request.report(
                ["Deleted", "delete"],
                &format!("topic {name}"),
                json!({ "topic": name }),
            )?;
        }
        Ok(())
    })
}

/// The views of the topics of a request. The request must name them too, or the controller would keep their source.
async fn views_among(request: &Request, admin: &Admin) -> Outcome<Vec<String>> {
    let (all, mut views) = (kinds::all(admin).await?, Vec::new());
    for (source, kind) in request.words.iter().filter_map(|name| all.get_key_value(name)) {
        if let Some(view) = kind.views.iter().find(|view| !request.words.contains(view)) {
            return Err(Failure::Message(format!(
                "The view {view} shows the records of {source}. Delete the view too, or neither."
            )));
        }
        views.extend_from_slice(&kind.views);
    }
    Ok(views)
}
