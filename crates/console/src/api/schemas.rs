//! The subjects of the schema registry. Names are parameters, because a subject can be `..`.

use kalda_inspect::schemas::Schemas;
use kalda_schemas::percent;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Call, Failure};

/// The version on the page of the user. After a permanent deletion, another schema can have its number.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    version: u32,
    id: i32,
    /// To delete the whole subject: all versions that the user was asked about.
    versions: Option<Vec<u32>>,
}

#[derive(Deserialize)]
struct Level {
    compatibility: String,
    /// The level on the page of the user.
    current: Option<String>,
}

/// The subjects, and the latest version of each without its text.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let subjects = get(call, "/subjects").await?;
    // All texts together may be too large for a response. The names are still useful then.
    let all = get(call, "/schemas?latestOnly=true&subjectPrefix=:*:").await.unwrap_or_default();
    let latest = all.as_array().into_iter().flatten().map(|it| {
        let format = it["schemaType"].as_str().unwrap_or("AVRO");
        json!({ "subject": it["subject"], "type": format, "version": it["version"], "id": it["id"] })
    });
    Ok(json!({ "subjects": subjects, "latest": Vec::from_iter(latest) }))
}

/// The numbers of a subject's versions, and its compatibility level.
pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Failure> {
    let subject = subject(call)?;
    let versions = get(call, &format!("/subjects/{subject}/versions")).await?;
    let config = get(call, &format!("/config/{subject}?defaultToGlobal=true")).await?;
    Ok(json!({ "versions": versions, "compatibility": config["compatibilityLevel"] }))
}

pub(super) async fn version(call: &Call<'_>) -> Result<Value, Failure> {
    let version: i32 = call.parameters.parsed("version")?.unwrap_or(-1);
    get(call, &format!("/subjects/{}/versions/{version}", subject(call)?)).await
}

/// Whether the registry would accept a schema. Changes nothing.
pub(super) async fn check(call: &Call<'_>) -> Result<Value, Failure> {
    let path = format!("/compatibility/subjects/{}/versions?verbose=true", subject(call)?);
    let verdict = send(call, "POST", &path, Some(&call.input()?)).await?;
    let messages = verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
    // Each incompatibility stands in braces. Plain text says why the schema is invalid.
    match verdict["messages"][0].as_str().filter(|it| !it.starts_with('{')) {
        Some(why) => Err(Failure::input(why.to_owned())),
        None => Ok(
            json!({ "isCompatible": verdict["is_compatible"], "reasons": Vec::from_iter(messages.flat_map(reasons)) }),
        ),
    }
}

/// The sentences in the registry's list of incompatibilities, which also has codes and the whole earlier schema.
fn reasons(details: &str) -> impl Iterator<Item = &str> {
    let listed =
        details.split("{oldSchemaVersion: ").next().filter(|text| !text.starts_with("{oldSchema"));
    let parts = listed.unwrap_or_default().split(", description:'").skip(1);
    parts.filter_map(|part| Some(part.split_once("', additionalInfo:")?.0))
}

/// Adds a version, or returns the one that has this schema already.
pub(super) async fn register(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let path = format!("/subjects/{}/versions", subject(call)?);
    send(call, "POST", &path, Some(&call.input()?)).await
}

pub(super) async fn set_compatibility(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let Level { compatibility, current } = call.input()?;
    let path = format!("/config/{}", subject(call)?);
    if let Some(seen) = current
        && get(call, &format!("{path}?defaultToGlobal=true")).await?["compatibilityLevel"] != seen
    {
        return Err(Failure::conflict(
            "the level has changed meanwhile; look at it again".to_owned(),
        ));
    }
    send(call, "PUT", &path, Some(&json!({ "compatibility": compatibility }))).await
}

/// Deletes a version or a subject softly, so that records with its ids stay readable.
pub(super) async fn delete(call: &Call<'_>) -> Result<Value, Failure> {
    call.check_changes()?;
    let Deletion { version, id, versions } = call.input()?;
    let whole = format!("/subjects/{}", subject(call)?);
    let one = format!("{whole}/versions/{version}");
    let mut is_same = get(call, &one).await?["id"] == id;
    if let Some(versions) = &versions {
        is_same &= get(call, &format!("{whole}/versions")).await? == json!(versions);
    }
    if !is_same {
        let why = "nothing was deleted, because the subject has changed; look at it again";
        return Err(Failure::conflict(why.to_owned()));
    }
    send(call, "DELETE", if versions.is_some() { &whole } else { &one }, None).await?;
    Ok(json!({}))
}

fn subject(call: &Call<'_>) -> Result<String, Failure> {
    let name = call.parameters.text("subject").map(percent::encode);
    name.ok_or_else(|| Failure::input("the subject is missing".to_owned()))
}

async fn get(call: &Call<'_>, path: &str) -> Result<Value, Failure> {
    send(call, "GET", path, None).await
}

async fn send(
    call: &Call<'_>,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, Failure> {
    // The account in `console.schema.registry.url` would show all subjects to every user.
    let response = Schemas::send(&call.account.client, method, path, body).await;
    response.map_err(|error| match error.status() {
        403 => Failure::refused(&error.message),
        404 => Failure::missing(&error.message),
        503 => Failure::unavailable(error.message),
        409 if reasons(&error.message).next().is_some() => {
            let reasons = Vec::from_iter(reasons(&error.message)).join(". ");
            Failure::input(format!(
                "The schema is incompatible with an earlier version. {reasons}."
            ))
        }
        _ => Failure::input(error.message),
    })
}
