//! Turns the text of a form into a key or a value. If the topic has a subject, its consumers expect
//! data with a schema, so plain text goes there only on request.

use bytes::Bytes;
use kalda_inspect::schemas::{Side, Style, Writer};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Call, Failure};

/// How a user wants a text to be stored. Without a choice, the topic's subject decides.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Choice {
    Schema,
    Text,
}

/// A key or a value.
pub(super) struct Data {
    pub(super) bytes: Bytes,
    pub(super) has_schema: bool,
}

/// What the registry has for the keys or the values of a topic.
enum Subject {
    /// With its latest version.
    Found(String, Writer),
    None,
    /// A registry outside of the cluster does not respond. That must not close all topics to the
    /// console, so the form warns instead.
    Unknown(String),
}

/// `GET /api/topics/{topic}/subjects`
pub(super) async fn subjects(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let mut out = json!({ "key": null, "value": null });
    for side in [Side::Key, Side::Value] {
        match subject(call, topic, side).await? {
            Subject::Found(subject, it) => {
                out[side.name()] = json!({ "subject": subject, "version": it.version, "format": it.format().name() });
            }
            Subject::None => {}
            Subject::Unknown(why) => {
                let name = side.name();
                out["warning"] = format!("The {name} will be stored without a schema, because the registry does not respond: {why}").into();
            }
        }
    }
    Ok(out)
}

pub(super) async fn encode(
    call: &Call<'_>,
    topic: &str,
    side: Side,
    text: Option<String>,
    choice: Option<Choice>,
) -> Result<Option<Data>, Failure> {
    let (Some(text), name) = (text, side.name()) else { return Ok(None) };
    let found = if choice == Some(Choice::Text) {
        Subject::None
    } else {
        subject(call, topic, side).await?
    };
    let (subject, writer) = match (found, choice) {
        (Subject::Found(subject, writer), _) => (subject, writer),
        (Subject::Unknown(why), Some(Choice::Schema)) => return Err(Failure::input(why)),
        (Subject::None, Some(Choice::Schema)) => {
            return Err(Failure::input(format!("there is no subject {topic}-{name}")));
        }
        _ => return Ok(Some(Data { bytes: text.into(), has_schema: false })),
    };
    // A key that is a string needs no quotation marks.
    let is_bare = side == Side::Key && kalda_json::parse(&text).is_err();
    let json = if is_bare { Value::from(text).to_string() } else { text };
    let bytes = writer.encode(&json, Style::Readable).map_err(|why| {
        Failure::input(format!("the {name} does not fit the latest version of {subject}: {why}"))
    })?;
    Ok(Some(Data { bytes: bytes.into(), has_schema: true }))
}

/// A view without a subject of its own has that of its source.
async fn subject(call: &Call<'_>, topic: &str, side: Side) -> Result<Subject, Failure> {
    let schemas = call.console.schemas.or_of_cluster(&call.account.client);
    let of = async |topic: &str| {
        let subject = format!("{topic}-{}", side.name());
        match schemas.latest(&subject).await {
            Ok(writer) => Ok(writer.map_or(Subject::None, |it| Subject::Found(subject, it))),
            Err(error) if error.status() >= 500 && schemas.is_remote() => {
                Ok(Subject::Unknown(error.message))
            }
            Err(error) => {
                let why = format!(
                    "the schema of {subject} is unknown; try again, or choose plain text: {error}"
                );
                Err(if error.status() == 403 {
                    Failure::refused(&why)
                } else {
                    Failure::input(why)
                })
            }
        }
    };
    let own = of(topic).await?;
    let Subject::None = own else { return Ok(own) };
    // A user who may only write cannot read settings.
    let sources = call.admin().topic_config(&[topic.to_owned()], "view.source").await;
    match sources.unwrap_or_default().get(topic).filter(|it| !it.is_empty()) {
        Some(source) => of(source).await,
        None => Ok(own),
    }
}
