//! Finds the bytes with which a topic has the key of an erasure. Brokers compare only bytes.

use std::time::Duration;

use kalda_client::Client;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_inspect::keys::{Key, Meaning};
use kalda_inspect::schemas::Schemas;
use tokio::time::{Instant, sleep};

use super::erase_read::{Part, read};
use crate::failure::{Failure, Outcome};

/// The registry may need a new leader, or a broker that is down may not be fenced yet.
const REGISTRY_WAIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);

/// The spellings of a key in one topic.
#[derive(Default)]
pub(super) struct Spelled {
    /// The given bytes come first.
    pub(super) keys: Vec<Vec<u8>>,
    /// Where the topic may have others.
    pub(super) doubts: Vec<String>,
}

/// Reads a few records to see how keys are written, and all of them if only that finds every spelling.
pub(super) async fn of(
    client: &Client,
    schemas: &Schemas,
    place @ (topic, _): (&str, Option<i32>),
    key: Key<'_>,
) -> Outcome<Spelled> {
    let (mut meaning, mut doubts) = (meaning(schemas, topic, key).await?, Vec::new());
    // A refused fetch would be a line in the audit log.
    let allowed = client.admin().allowed_operations(ResourceKind::Topic, topic).await?;
    if allowed.contains(&Operation::Read) {
        let failure = examine(client, schemas, place, key, &mut meaning).await.err();
        doubts.extend(failure.map(|why| format!("other spellings of the key: {why}")));
    } else if meaning.has_schemas() {
        doubts.push(format!(
            "other spellings of the key, which has a schema: that needs Read on {topic}"
        ));
    } else if meaning.ambiguous_number().is_some() {
        doubts.push(format!(
            "the key as one of Java's numbers, whose bytes also read as text. Give the bytes with --key-hex, or get Read on {topic}"
        ));
    }
    doubts.extend(
        meaning.uncompared().map(|it| format!("{it}. --schema-registry names another registry")),
    );
    doubts.extend(meaning.misfit().map(|why| {
        format!("the keys with a schema, because this key fits none ({why}). Give it as `kalda consume --schema` prints it")
    }));
    Ok(Spelled { keys: meaning.erasable(), doubts })
}

async fn meaning(schemas: &Schemas, topic: &str, key: Key<'_>) -> Outcome<Meaning> {
    let end = Instant::now() + REGISTRY_WAIT;
    loop {
        match Meaning::of(schemas, topic, key).await {
            Ok(meaning) => return Ok(meaning),
            Err(error) if error.status() >= 500 && !schemas.is_remote() && Instant::now() < end => {
                sleep(PAUSE).await
            }
            Err(error) => {
                return Err(Failure::Message(format!(
                    "Nothing was erased, because the registry does not say which schemas the keys of {topic} have: {error}"
                )));
            }
        }
    }
}

async fn examine(
    client: &Client,
    schemas: &Schemas,
    place: (&str, Option<i32>),
    key: Key<'_>,
    meaning: &mut Meaning,
) -> Result<(), String> {
    if matches!(key, Key::Text(_)) && !meaning.has_schemas() {
        // A slow or damaged tier must not hold up the erasure of a plain key.
        let _unread =
            read(client, place, Part::Oldest, async |it| meaning.sample(schemas, it).await).await;
        read(client, place, Part::Newest, async |it| meaning.sample(schemas, it).await).await?;
    }
    if meaning.has_schemas() || meaning.is_structured() {
        read(client, place, Part::All, async |it| meaning.examine(schemas, it).await).await?;
    }
    Ok(())
}
