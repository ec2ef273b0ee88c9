//! Begins, finishes or cancels the rebuild of a topic's Iceberg table. The broker that writes the table does the work.

use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};
use kalda_extensions::state::change::command;
use kalda_extensions::tables::{
    self, ENVELOPE, MODE, Mode, Name, REBUILD, ROWS, TABLE, VERSION_QUERY,
};
use kalda_inspect::calls::{Question, ask_any};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::operation::Steps;
use crate::positions::{Scope, Target, positions};
use crate::{Actor, Done, Named, Preview, Result};

/// Replaces the rows of a table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rebuild {
    /// The topic of the table.
    pub topic: Named,
    /// What to do.
    pub step: Step,
    /// What the plan has found. `None` removes the setting.
    #[serde(skip)]
    pub setting: Option<tables::Rebuild>,
}

/// What happens to a rebuild.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// It begins, in place of one that may be running.
    Begin {
        /// The first record of the new rows.
        since: Target,
        /// The present time, in milliseconds since 1970.
        now_ms: i64,
    },
    /// The topic has all rows.
    Finish,
    /// The old rows continue.
    Cancel,
}

impl Rebuild {
    fn changes(&self) -> (ConfigResource, [ConfigChange; 1]) {
        let value = self.setting.as_ref().map(ToString::to_string);
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        (
            ConfigResource::topic(&self.topic.name),
            [ConfigChange { name: REBUILD.to_owned(), value, op }],
        )
    }

    /// The name of the table, its last rebuild, and whether its records are Debezium's events.
    async fn table(&self, admin: &Admin) -> Result<(Name, Option<tables::Rebuild>, bool)> {
        let topic = &self.topic.name;
        let all = admin.describe_configs(&ConfigResource::topic(topic)).await?;
        let value = |name: &str| {
            Some(all.iter().find(|entry| entry.name == name)?.value.as_deref()?.trim())
        };
        let Some(table) = value(MODE).and_then(Mode::parse).and(Name::of(topic, value(TABLE)))
        else {
            return refuse(format!("No table is being written for {topic}."));
        };
        if value(ROWS) != Some("latest") {
            return refuse(format!(
                "Only a table with {ROWS}=latest can be rebuilt. To convert the records of {topic} again, set {TABLE} to a new name."
            ));
        }
        // The table can belong to an earlier topic of this name. Only a user with `Read` learns that.
        let version = Question::<std::result::Result<IgnoredAny, String>>::new(format!(
            "{VERSION_QUERY}{topic}"
        ));
        if let Ok(Some(Err(why))) = ask_any(admin, &version).await {
            return refuse(format!("{why}."));
        }
        Ok((
            table,
            value(REBUILD).and_then(tables::Rebuild::parse),
            value(ENVELOPE) == Some("debezium"),
        ))
    }
}

impl Steps for Rebuild {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, mut scope) =
            (actor.admin(), Scope { topic: self.topic.clone(), partitions: None });
        let partitions = Vec::from_iter(scope.leaders(&admin).await?.into_keys());
        self.topic = scope.topic;
        let (table, last, has_events) = self.table(&admin).await?;
        let (name, what) = (&self.topic.name, format!("the rebuild of the table {table}"));
        let data = json!({ "topic": name, "table": table.to_string() });
        self.setting = match (self.step, last) {
            (Step::Begin { since, now_ms }, last) => {
                let all = positions(&admin, &partitions, since).await?;
                let offsets =
                    all.into_values().map(|at| at.of(since, None).unwrap_or(at.start)).collect();
                preview.effect(["Requested", "request"], what, data);
                preview.undo.push(command(
                    "table rebuild",
                    &[name],
                    ["--cancel".to_owned()].into_iter().chain(self.topic.id_option()),
                ));
                preview.losses.push("When the rebuild finishes, the table loses the rows that the new snapshot lacks.".to_owned());
                let finish = format!("`kalda table rebuild {name} --finish`");
                preview.notes.push(match has_events {
                    true => format!("Readers see the old rows until the connector has sent a new snapshot. After an incremental or empty snapshot, run {finish}."),
                    false => format!("Readers see the old rows until you run {finish}. Do that when the topic has all rows again."),
                });
                let id = last.map_or(now_ms, |last| now_ms.max(last.id.saturating_add(1)));
                Some(tables::Rebuild { id, offsets, is_whole: false })
            }
            (_, None) => return refuse(format!("The table {table} is not being rebuilt.")),
            (Step::Finish, Some(last)) => {
                let all = positions(&admin, &partitions, Target::Latest).await?;
                let count: i64 = all
                    .values()
                    .zip(last.offsets.iter().chain(std::iter::repeat(&0)))
                    .map(|(at, first)| at.end - first)
                    .sum();
                preview.effect(["Requested", "request"], format!("the end of {what}"), data);
                let loss = "This replaces all rows of the table";
                match count {
                    // The operator has probably forgotten the snapshot.
                    0 => preview.side_effect(format!("{loss} with none, because {name} has got no record since the rebuild began.")),
                    _ => preview.losses.push(format!("{loss} with those of the last {count} offsets of {name}.")),
                }
                preview.notes.push("Readers get the new rows when the broker has converted them; see `kalda jobs`.".to_owned());
                preview.depend_on(last.id);
                Some(tables::Rebuild { is_whole: true, ..last })
            }
            (Step::Cancel, Some(_)) => {
                preview.effect(["Cancelled", "cancel"], what, data);
                preview.notes.push(
                    "If the rebuild has finished already, the table keeps its new rows.".to_owned(),
                );
                None
            }
        };
        preview.targets.push(self.topic.clone());
        let (resource, changes) = self.changes();
        Ok(admin.check_configs(&resource, &changes).await?)
    }

    async fn apply(&self, actor: &Actor, _: &mut Done) -> Result<()> {
        let (resource, changes) = self.changes();
        Ok(actor.admin().alter_configs(&resource, &changes).await?)
    }
}
