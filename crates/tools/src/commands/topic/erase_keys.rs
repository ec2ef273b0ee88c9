//! Finds the bytes with which a topic has the key of an erasure. Brokers compare only bytes.

use std::sync::Arc;
use std::time::Duration;

use kalda_client::Client;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_inspect::keys::{Key, Meaning};
use kalda_inspect::polling::Polling;
use kalda_inspect::reader::Selection;
use kalda_inspect::schemas::Schemas;
use kalda_operations::deleted::Deleted;
use kalda_operations::names;

use super::erase_read::read;
use crate::failure::{Failure, Outcome};

/// The registry may need a new leader, or a broker that is down may not be fenced yet.
const REGISTRY_WAIT: Duration = Duration::from_secs(15);

/// The spellings of a key in one topic.
#[derive(Default)]
pub(super) struct Spelled {
    /// The given bytes come first.
    pub(super) keys: Vec<Vec<u8>>,
    /// Where the topic may have others.
    pub(super) doubts: Vec<String>,
}

/// Reads the records whose keys the indexes cannot rule out.
pub(super) async fn of(
    client: &Client,
    schemas: &Arc<Schemas>,
    (topic, partition): (&str, Option<i32>),
    deleted: &[Deleted],
    key: Key<'_>,
) -> Outcome<Spelled> {
    let mut earlier = names::past(&client.admin(), topic).await?.names();
    let namesakes = deleted.iter().filter(|deleted| deleted.head.name == topic);
    earlier.extend(namesakes.flat_map(|deleted| deleted.head.earlier_names.clone()));
    let (mut meaning, mut doubts) = (meaning(schemas, topic, &earlier, key).await?, Vec::new());
    // Without records to say which of the usual spellings the topic has, the erasure takes all.
    let mut unseen = Vec::new();
    if let Some(name) = meaning.reused_name() {
        return Err(crate::failure::Failure::Message(format!(
            "Nothing was erased: {name} names different fields in the versions of {topic}-key, so another key can look like this one. Erase each record with --partition and --offset."
        )));
    }
    if meaning.has_spellings() && may_read(client, topic).await? {
        let selection =
            Selection { partition, schemas: Arc::clone(schemas), ..Selection::of(topic) };
        let failure = read(client, selection, Some(&mut meaning), |_| {}).await.err();
        doubts.extend(failure.map(|why| format!("other spellings of the key: {why}")));
    } else if meaning.needs_records() {
        doubts.push(unread(topic));
    } else {
        unseen = meaning.spellings();
    }
    doubts.extend(
        meaning.uncompared().map(|it| format!("{it}. --schema-registry names another registry")),
    );
    doubts.extend(meaning.misfit().map(|why| {
        format!("the keys with a schema, because this key fits none ({why}). Give it as `kalda consume --schema` prints it")
    }));
    let mut keys = meaning.erasable();
    unseen.retain(|bytes| !keys.contains(bytes));
    keys.extend(unseen);
    Ok(Spelled { keys, doubts })
}

async fn meaning(
    schemas: &Schemas,
    topic: &str,
    earlier: &[String],
    key: Key<'_>,
) -> Outcome<Meaning> {
    let wait = Polling::start();
    loop {
        match Meaning::of_renamed(schemas, topic, earlier, key).await {
            Ok(meaning) => return Ok(meaning),
            Err(error)
                if error.status() >= 500
                    && !schemas.is_remote()
                    && wait.waited() < REGISTRY_WAIT =>
            {
                wait.pause().await
            }
            Err(error) => {
                return Err(Failure::Message(format!(
                    "Nothing was erased, because the registry does not say which schemas the keys of {topic} have: {error}"
                )));
            }
        }
    }
}

/// A refused fetch would be a line in the audit log.
pub(super) async fn may_read(client: &Client, topic: &str) -> Outcome<bool> {
    let allowed = client.admin().allowed_operations(ResourceKind::Topic, topic).await?;
    Ok(allowed.contains(&Operation::Read))
}

/// The doubt of a user who may not read a topic in which only records show all spellings.
pub(super) fn unread(topic: &str) -> String {
    format!("other spellings of the key, such as those with a schema: that needs Read on {topic}")
}
