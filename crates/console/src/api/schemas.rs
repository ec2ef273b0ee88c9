//! The subjects of the schema registry. Names are parameters, because a subject can be `..`.

use kalda_schemas::percent;
use serde_json::{Value, json};

use super::{Call, Failure};

pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    Ok(json!({ "subjects": ask(call, "/subjects", None).await? }))
}

/// The numbers of a subject's versions, and its compatibility level.
pub(super) async fn describe(call: &Call<'_>) -> Result<Value, Failure> {
    let subject = subject(call)?;
    let versions = ask(call, &format!("/subjects/{subject}/versions"), None).await?;
    let config = ask(call, &format!("/config/{subject}?defaultToGlobal=true"), None).await?;
    Ok(json!({ "versions": versions, "compatibility": config["compatibilityLevel"] }))
}

pub(super) async fn version(call: &Call<'_>) -> Result<Value, Failure> {
    let version: i32 = call.parameters.parsed("version")?.unwrap_or(-1);
    ask(call, &format!("/subjects/{}/versions/{version}", subject(call)?), None).await
}

/// Whether the registry would accept a schema. Changes nothing.
pub(super) async fn check(call: &Call<'_>) -> Result<Value, Failure> {
    let path = format!("/compatibility/subjects/{}/versions?verbose=true", subject(call)?);
    let verdict = ask(call, &path, Some(call.input::<Value>()?.to_string())).await?;
    // Each incompatibility stands in braces. Plain text says why the schema is invalid.
    match verdict["messages"][0].as_str().filter(|it| !it.starts_with('{')) {
        Some(why) => Err(Failure::input(why.to_owned())),
        None => Ok(verdict),
    }
}

fn subject(call: &Call<'_>) -> Result<String, Failure> {
    let name = call.parameters.text("subject").map(percent::encode);
    name.ok_or_else(|| Failure::input("the subject is missing".to_owned()))
}

async fn ask(call: &Call<'_>, path: &str, body: Option<String>) -> Result<Value, Failure> {
    // The account in `console.schema.registry.url` would show all subjects to every user.
    let schemas = kalda_inspect::schemas::Schemas::of_cluster(call.account.client.clone());
    schemas.call(path, body).await.map_err(|error| match error.status() {
        403 => Failure::refused(&error.message),
        404 | 503 => Failure::missing(&error.message),
        _ => Failure::input(error.message),
    })
}
