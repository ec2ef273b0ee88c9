//! The requests below `/consumers`.

use std::time::Duration;

use kalda_client::{CommittedOffset, Seek, Subscription, TopicPartition, Uuid};
use kalda_env::{OsRng, random_uuid_bytes};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::session::{Session, exclusive};
use crate::call::{self, Call, Reply, escaped};
use crate::failure::{Failure, code};
use crate::formats::{self, Format};
use crate::json::{no_content, ok, typed};
use crate::reading::Page;

const NAME_BYTES_MAX: usize = 1_000;

#[derive(Deserialize)]
struct Topics {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

#[derive(Deserialize)]
struct Partitions {
    partitions: Vec<Place>,
}

/// A misspelt `offsets` must not commit everything.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Offsets {
    offsets: Option<Vec<Place>>,
    timestamps: Option<Vec<Place>>,
}

/// A partition, and what a request says about it.
#[derive(Deserialize)]
struct Place {
    topic: String,
    partition: i32,
    offset: Option<i64>,
    metadata: Option<String>,
    #[serde(default)]
    timestamp: Value,
}

impl Place {
    fn at(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }

    fn offset(&self, step: i64) -> Result<i64, Failure> {
        let offset = self.offset.and_then(|it| it.checked_add(step)).filter(|it| *it >= 0);
        offset.ok_or_else(|| {
            Failure::new(code::INVALID, "The offset is missing or negative.").at(self.at())
        })
    }
}

pub(crate) async fn create(mut call: Call<'_>) -> Reply {
    let settings: Map<String, Value> = call.optional_body().await?.unwrap_or_default();
    let name = match ["id", "name"].iter().find_map(|key| settings.get(*key)?.as_str()) {
        Some("") | None => format!("rest-consumer-{}", Uuid::from_bytes(random_uuid_bytes(&OsRng))),
        Some(name) if name.len() > NAME_BYTES_MAX => {
            return Err(Failure::new(
                code::INVALID,
                format!("A name has at most {NAME_BYTES_MAX} bytes."),
            ));
        }
        Some(name) => name.to_owned(),
    };
    call.api.sessions.add(&call, &name, Session::new(&call, &settings)?)?;
    let (origin, group) = (call.origin(), escaped(call.name("group")));
    let uri = format!("{origin}/consumers/{group}/instances/{}", escaped(&name));
    ok(&json!({ "instance_id": name, "base_uri": uri }))
}

pub(crate) async fn delete(call: Call<'_>) -> Reply {
    call.api.sessions.remove(&call).await?;
    no_content()
}

pub(crate) async fn subscribe(mut call: Call<'_>) -> Reply {
    let Topics { topics, topic_pattern } = call.body().await?;
    let mut session = call.api.sessions.lock(&call).await?;
    match (topics, topic_pattern) {
        (Some(topics), None) if topics.is_empty() => session.leave().await?,
        (Some(topics), None) => session.subscribe(topics.into()).await?,
        (None, Some(pattern)) => session.subscribe(Subscription::Pattern(pattern)).await?,
        (Some(_), Some(_)) => return Err(exclusive()),
        (None, None) => return Err(Failure::new(code::INVALID, "Give topics or topic_pattern.")),
    }
    no_content()
}

pub(crate) async fn subscription(call: Call<'_>) -> Reply {
    let session = call.api.sessions.lock(&call).await?;
    ok(&json!({ "topics": session.topics() }))
}

pub(crate) async fn unsubscribe(call: Call<'_>) -> Reply {
    call.api.sessions.lock(&call).await?.leave().await?;
    no_content()
}

pub(crate) async fn assign(mut call: Call<'_>) -> Reply {
    let Partitions { partitions } = call.body().await?;
    call.api.sessions.lock(&call).await?.assign(partitions.iter().map(Place::at).collect()).await?;
    no_content()
}

pub(crate) async fn assignment(call: Call<'_>) -> Reply {
    let session = call.api.sessions.lock(&call).await?;
    let shown = |at: &TopicPartition| json!({ "topic": &*at.topic, "partition": at.partition });
    ok(&json!({ "partitions": session.assignment().iter().map(shown).collect::<Value>() }))
}

pub(crate) async fn records(call: Call<'_>) -> Reply {
    let mut session = call.api.sessions.lock(&call).await?;
    let accepted: Vec<Format> = call::accepted(call.head).filter_map(Format::named).collect();
    if !accepted.is_empty() && !accepted.contains(&session.format) {
        let why = "The requested embedded data format does not match the deserializer for this consumer instance";
        return Err(Failure::new(code::WRONG_FORMAT, why));
    }
    let wait = call.parsed::<i64>("timeout")?.and_then(|ms| u64::try_from(ms).ok());
    let mut page = Page::of(&call)?;
    session.read(&mut page, wait.map(Duration::from_millis)).await?;
    Ok(typed(session.format.content_type(), page.finish().into()))
}

pub(crate) async fn commit(mut call: Call<'_>) -> Reply {
    let Offsets { offsets, .. } = call.optional_body().await?.unwrap_or_default();
    let mut session = call.api.sessions.lock(&call).await?;
    let step = session.commit_step;
    let entry = |place: Place| {
        let (at, next) = (place.at(), CommittedOffset::at(place.offset(step)?));
        Ok::<_, Failure>((
            at,
            CommittedOffset { metadata: place.metadata.unwrap_or_default(), ..next },
        ))
    };
    match offsets {
        Some(offsets) => {
            session.commit(offsets.into_iter().map(entry).collect::<Result<_, _>>()?).await?
        }
        None => session.commit_positions().await?,
    }
    ok(&json!([]))
}

/// Without a body it returns all offsets of the group, because many clients cannot send a GET with one.
pub(crate) async fn committed(mut call: Call<'_>) -> Reply {
    let wanted: Option<Partitions> = call.optional_body().await?;
    let mut all = call.api.sessions.lock(&call).await?.committed().await?;
    if let Some(Partitions { partitions }) = wanted {
        all = partitions.iter().filter_map(|place| all.remove_entry(&place.at())).collect();
    }
    let offsets = all.iter().map(|(at, CommittedOffset { offset, metadata, .. })| {
        json!({ "topic": &*at.topic, "partition": at.partition, "offset": offset, "metadata": metadata })
    });
    ok(&json!({ "offsets": offsets.collect::<Value>() }))
}

pub(crate) async fn seek(mut call: Call<'_>) -> Reply {
    let Offsets { offsets, timestamps } = call.body().await?;
    let mut session = call.api.sessions.lock(&call).await?;
    for place in offsets.iter().flatten() {
        session.seek(&place.at(), Seek::Offset(place.offset(0)?))?;
    }
    for place in timestamps.iter().flatten() {
        session.seek(
            &place.at(),
            Seek::Timestamp(formats::timestamp(&place.timestamp.to_string())?),
        )?;
    }
    no_content()
}

pub(crate) async fn seek_beginning(call: Call<'_>) -> Reply {
    seek_all(call, Seek::Earliest).await
}

pub(crate) async fn seek_end(call: Call<'_>) -> Reply {
    seek_all(call, Seek::Latest).await
}

/// As in Java's consumer, an empty list stands for all partitions.
async fn seek_all(mut call: Call<'_>, to: Seek) -> Reply {
    let Partitions { partitions } = call.body().await?;
    let mut session = call.api.sessions.lock(&call).await?;
    let partitions = match partitions.is_empty() {
        true => session.assignment().to_vec(),
        false => partitions.iter().map(Place::at).collect(),
    };
    partitions.iter().try_for_each(|at| session.seek(at, to))?;
    no_content()
}
