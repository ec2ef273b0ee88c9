//! Brings a deleted topic back, or makes its deletion final.

use kalda_client::{Admin, ErrorCode};
use kalda_extensions::state::change::command;
use kalda_model::WallMs;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::deleted::{self, Deleted};
use crate::denials::{self, Denials, Names};
use crate::error::refuse;
use crate::operation::Steps;
use crate::{Actor, Done, Error, Named, Preview, Result};

/// Brings a deleted topic back.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Undelete {
    /// It needs an id if several topics of that name were deleted.
    pub topic: Named,
    /// Its new name.
    pub name: Option<String>,
    /// Whether it may come back without some of its records.
    pub is_partial: bool,
    /// Whether it gets `retention.ms=-1`, and keeps records that are too old by now.
    pub keeps_records: bool,
    /// Whether such records may expire at once.
    pub keeps_retention: bool,
    /// What the plan has found.
    #[serde(skip)]
    pub found: Option<Box<(Deleted, Denials)>>,
}

/// Makes deletions final.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Purge {
    /// Without an id, all deleted topics of that name.
    pub topic: Named,
    /// What the plan has found.
    #[serde(skip)]
    pub found: Vec<Deleted>,
}

impl Steps for Undelete {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        let mut topic = only(find(&admin, &self.topic).await?)?;
        let old = topic.head.name.clone();
        let name = &*self.name.get_or_insert_with(|| self.topic.name.clone()).clone();
        topic.keeps_records = self.keeps_records;
        match topic.check(&admin, name).await {
            Err(error) if error.has_code(ErrorCode::TopicAlreadyExists) => {
                return refuse(format!(
                    "There is another topic {name}, which a client may have created. Choose a free name for the deleted one with --as NAME."
                ));
            }
            checked => checked?,
        }
        let lacks = topic.lacks();
        if !lacks.is_empty() && !self.is_partial {
            return refuse(format!(
                "{old} cannot be brought back whole: {}. To accept that, add --partial.",
                lacks.join("; ")
            ));
        }
        if let Some(retention_ms) = topic.exceeded_retention_ms.filter(|_| !self.keeps_records) {
            let loss = format!(
                "{old} has retention.ms={retention_ms}, so the brokers would delete its oldest records at once"
            );
            if !self.keeps_retention {
                return refuse(format!(
                    "{loss}. Add --keep-records to set retention.ms=-1, or --keep-retention to let them expire."
                ));
            }
            preview.losses.push(format!("{loss}."));
        }
        let mut protection = Denials::default();
        if name != old {
            // Alter on the cluster includes Describe.
            let (acls, names) = (
                denials::visible_acls(&admin).await?.unwrap_or_default(),
                Names { original: &old, copy: name },
            );
            denials::check_readers(&acls, names)?;
            protection = Denials::plan(&admin, &acls, &[names]).await?;
        }
        let aborted = topic.open_transactions().into_iter().map(|(index, offset)| {
            format!("partition {index}: the transactions that were open from offset {offset} on count as aborted in this topic, whatever their outcome in others")
        });
        preview.unseen.extend(lacks.into_iter().chain(aborted));
        preview.depend_on(preview.unseen.clone());
        let what =
            if name == old { format!("topic {old}") } else { format!("topic {old} as {name}") };
        preview.effect(
            ["Undeleted", "undelete"],
            what,
            json!({ "topic": name, "id": topic.id.to_string(), "lacks": preview.unseen }),
        );
        self.topic = Named::with(&old, topic.id);
        preview.undo.push(command("topic delete", &[name], self.topic.id_option()));
        preview.targets.push(self.topic.clone());
        self.found = Some(Box::new((topic, protection)));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let (topic, protection) = self.found.as_deref().expect("the plan has found it");
        let (admin, name) = (actor.admin(), self.name.as_deref().unwrap_or(&self.topic.name));
        done.notes.extend(protection.create(&admin).await?);
        topic.undelete(&admin, name).await?;
        // The topic is back, so nothing that follows is a failure.
        for at in topic.unserved(&admin, name).await {
            done.lacks.push(format!(
                "partition {}: its leader does not serve the records. Its log may name the cause",
                at.partition
            ));
        }
        let unmoved = |who: &str, error| {
            format!(
                "{who} may be beyond the end of a partition, and need `kalda group seek` ({error})"
            )
        };
        let outcomes = topic.rewind_groups(&admin, name).await;
        for (group, outcome) in
            outcomes.map_err(|error| done.lacks.push(unmoved("groups", error))).unwrap_or_default()
        {
            match outcome {
                Ok(()) => done.notes.push(format!(
                    "Moved the group {group} back to the end of the remaining records."
                )),
                Err(error) => done.lacks.push(unmoved(&format!("the group {group}"), error)),
            }
        }
        let settings = admin
            .topic_overrides(&[name.to_owned()])
            .await
            .unwrap_or_default()
            .remove(name)
            .unwrap_or_default();
        if settings.iter().any(|(setting, _)| setting == kalda_extensions::settings::ERASE_ORDERS) {
            done.notes.push(format!(
                "The brokers now erase the keys that were erased under this name since the deletion. `kalda topic erase {name} --resume` reports that."
            ));
        }
        done.effects[0].data["lacks"] = json!(done.lacks);
        Ok(())
    }
}

impl Steps for Purge {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let (admin, name) = (actor.admin(), &self.topic.name);
        self.found = find(&admin, &self.topic).await?;
        for topic in &self.found {
            topic.check_purge(&admin).await?;
            preview.targets.push(Named::with(name, topic.id));
            let mut what = format!("deleted topic {name}");
            if self.found.len() > 1 {
                what = format!(
                    "{what} of {} (--id={})",
                    WallMs(topic.head.deleted_ms).as_rfc3339(),
                    topic.id
                );
            }
            preview.effect(
                ["Purged", "purge"],
                what,
                json!({ "topic": name, "id": topic.id.to_string() }),
            );
        }
        preview.losses.push(format!("The deleted {name} cannot be brought back afterwards."));
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        for topic in &self.found {
            for broker in topic.purge(&actor.admin()).await? {
                done.lacks.push(format!(
                    "broker {broker} has not confirmed that the deleted {} is gone. It removes its logs when it runs",
                    topic.head.name
                ));
            }
        }
        Ok(())
    }
}

/// There is at least one.
async fn find(admin: &Admin, wanted: &Named) -> Result<Vec<Deleted>> {
    let (id, mut all) = (wanted.topic_id()?, deleted::named(admin, &[&wanted.name]).await?);
    if let Some(id) = id {
        // It may have come back under another name, and been deleted again.
        if all.iter().all(|topic| topic.id != id) {
            all = deleted::list(admin).await?;
        }
        all.retain(|topic| topic.id == id);
    }
    if all.is_empty() {
        return Err(Error::Missing(format!(
            "The cluster keeps no such deleted topic {}. `kalda topic list --deleted` shows those that it keeps.",
            wanted.name
        )));
    }
    Ok(all)
}

fn only(mut all: Vec<Deleted>) -> Result<Deleted> {
    if all.len() == 1 {
        return Ok(all.remove(0));
    }
    let line = |topic: &Deleted| {
        format!(
            "\n  --id={}  deleted at {}, {} bytes",
            topic.id,
            WallMs(topic.head.deleted_ms).as_rfc3339(),
            topic.bytes()
        )
    };
    refuse(format!(
        "Several topics {} were deleted. Choose one:{}",
        all[0].head.name,
        String::from_iter(all.iter().map(line))
    ))
}
