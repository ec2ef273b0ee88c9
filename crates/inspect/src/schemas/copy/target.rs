//! The registry that receives a copy, and a model of it on which requests have no consequences.

use kalda_client::Admin;
use kalda_model::BrokerId;
use kalda_registry::{AllRights, Record, Registry, Request};
use kalda_schemas::percent;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{Step, path_of};
use crate::schemas::SchemaError;
use crate::schemas::source::{ask, value_of};

/// The built-in registry of a cluster.
pub(super) struct Target<'a> {
    admin: &'a Admin,
    last: Mutex<Option<BrokerId>>,
}

/// Decides with the same code as a broker.
pub(super) struct Model(Registry);

impl<'a> Target<'a> {
    pub(super) fn new(admin: &'a Admin) -> Self {
        Self { admin, last: Mutex::default() }
    }

    /// All versions of all contexts, with the deleted ones.
    pub(super) async fn versions(&self) -> Result<Vec<Step>, SchemaError> {
        let all = self.send(["GET", "/schemas?deleted=true&subjectPrefix=:*:", ""]).await?;
        let step = |body: &Value| Step {
            scope: body["subject"].as_str().unwrap_or_default().to_owned(),
            version: body["version"].as_i64(),
            body: body.clone(),
        };
        Ok(all.as_array().into_iter().flatten().map(step).collect())
    }

    pub(super) async fn settings(&self, scope: &str) -> Result<Option<Value>, SchemaError> {
        match self.send(["GET", &path_of("config", scope), ""]).await {
            Err(error) if error.status() == 404 => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) async fn is_read_only(&self, scope: &str) -> Result<bool, SchemaError> {
        let path = path_of("mode", scope) + "?defaultToGlobal=true";
        let found = self.send(["GET", &path, ""]).await?;
        Ok(found["mode"].as_str().is_some_and(|it| it.starts_with("READONLY")))
    }

    pub(super) async fn put(&self, step: &Step) -> Result<(), SchemaError> {
        let sent = self.send(["PUT", &step.path(), &step.body.to_string()]).await;
        sent.map(drop).map_err(|SchemaError { code, message }| SchemaError {
            code,
            message: format!("the copy has stopped at {step}: {message}"),
        })
    }

    async fn send(&self, request: [&str; 3]) -> Result<Value, SchemaError> {
        value_of(&ask(self.admin, &self.last, request).await?)
    }
}

impl Model {
    pub(super) fn with(versions: &[Step]) -> Result<Self, SchemaError> {
        let mut model = Self(Registry::default());
        for Step { scope, version, body } in versions {
            let key = json!({ "keytype": "SCHEMA", "subject": scope, "version": version });
            model.replay(&Record { key: key.to_string(), value: Some(body.to_string()) })?;
        }
        Ok(model)
    }

    /// Returns whether the step writes a record.
    pub(super) fn put(&mut self, step: &Step) -> Result<bool, SchemaError> {
        let (records, _) = self.decide("PUT", step.path(), &step.body)?;
        records.iter().try_for_each(|record| self.replay(record))?;
        Ok(!records.is_empty())
    }

    /// Whether the step changes the settings that the target has now.
    pub(super) fn changes_settings(
        &mut self,
        step: &Step,
        present: Option<Value>,
    ) -> Result<bool, SchemaError> {
        let read =
            |model: &Self| model.decide("GET", step.path(), &Value::Null).ok().map(|it| it.1);
        if let Some(present) = present {
            self.put(&Step::settings(&step.scope, present))?;
        }
        let before = read(self);
        self.put(step)?;
        Ok(read(self) != before)
    }

    /// Why the schema of a version cannot be parsed. The search is short for the latest version.
    pub(super) fn flaw(&self, step: &Step) -> Option<SchemaError> {
        let path = format!("/subjects/{}?deleted=true", percent::encode(&step.scope));
        self.decide("POST", path, &step.body).err().filter(|error| error.status() == 422)
    }

    fn decide(
        &self,
        method: &str,
        target: String,
        body: &Value,
    ) -> Result<(Vec<Record>, Value), SchemaError> {
        let request = Request { method: method.to_owned(), target, body: body.to_string() };
        let decision = self.0.decide(&request, &AllRights, "");
        Ok((decision.records, value_of(&decision.response.body)?))
    }

    fn replay(&mut self, record: &Record) -> Result<(), SchemaError> {
        self.0.replay(record.decode(0).map_err(SchemaError::unfit)?);
        Ok(())
    }
}
