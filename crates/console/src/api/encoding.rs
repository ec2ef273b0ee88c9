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

/// The name of a subject, and its latest version.
type Subject = (String, Writer);

/// `GET /api/topics/{topic}/subjects`
pub(super) async fn subjects(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let mut out = json!({ "key": null, "value": null });
    for side in [Side::Key, Side::Value] {
        if let Some((subject, writer)) = subject(call, topic, side).await? {
            out[side.name()] = json!({ "subject": subject, "version": writer.version, "format": writer.format().name() });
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
    let found =
        if choice == Some(Choice::Text) { None } else { subject(call, topic, side).await? };
    let (subject, writer) = match (found, choice) {
        (Some(found), _) => found,
        (None, Some(Choice::Schema)) => {
            return Err(Failure::input(format!("there is no subject {topic}-{name}")));
        }
        _ => return Ok(Some(Data { bytes: text.into(), has_schema: false })),
    };
    // A key that is a string needs no quotation marks.
    let bare = || writer.encode(&Value::from(text.as_str()).to_string(), Style::Readable);
    let as_json = writer.encode(&text, Style::Readable);
    let encoded = match as_json {
        Err(why) if side == Side::Key && kalda_json::parse(&text).is_ok() => bare().or(Err(why)),
        Err(_) if side == Side::Key => bare(),
        encoded => encoded,
    };
    let bytes = encoded.map_err(|why| {
        Failure::input(format!("the {name} does not fit the latest version of {subject}: {why}"))
    })?;
    Ok(Some(Data { bytes: bytes.into(), has_schema: true }))
}

/// A view without a subject of its own has that of its source.
async fn subject(call: &Call<'_>, topic: &str, side: Side) -> Result<Option<Subject>, Failure> {
    let schemas = call.schemas();
    let of = async |topic: &str| {
        let subject = format!("{topic}-{}", side.name());
        match schemas.latest(&subject).await {
            Ok(writer) => Ok(writer.map(|writer| (subject, writer))),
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
    if let Some(own) = of(topic).await? {
        return Ok(Some(own));
    }
    // A user who may only write cannot read settings.
    let sources = call.admin().topic_config(&[topic.to_owned()], "view.source").await;
    match sources.unwrap_or_default().get(topic).filter(|it| !it.is_empty()) {
        Some(source) => of(source).await,
        None => Ok(None),
    }
}
