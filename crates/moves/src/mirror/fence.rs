//! Makes topics of the source refuse records, so that a switch can take place while clients run.
//!
//! A client can do that only with a setting of the topic. Kalda has one that lets producers wait.
//! Any other source gets a limit for batches that no record fits into.

use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, TopicDescription};
use kalda_client::{Admin, ErrorCode};
use kalda_protocol::ApiKey;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use tokio::time::timeout;

use super::plan::{FOLLOWING, ORIGIN, STATE, SWITCHING, alter};
use super::topics::TargetTopics;
use crate::error::{check, refuse, waiting_for};
use crate::leaders::any_broker;
use crate::manifest::Settings;
use crate::retries::Retries;
use crate::{Error, Notes, Result, topic_settings};

const BATCH_BYTES: &str = "max.message.bytes";
/// The size of a transaction marker. Apache Kafka applies the limit to markers too, and the open
/// transactions must end. Records of up to ten bytes still fit.
const MARKER_BYTES: i64 = 78;
/// No batch fits. Redpanda refuses 0: <https://github.com/redpanda-data/redpanda/pull/27997>.
const SEALED: &str = "1";
/// The request LeaderAndIsr, which only Apache Kafka with ZooKeeper has.
const LEADER_AND_ISR: i16 = 4;
const TOPIC: i8 = 2;
/// How long the removal of a fence waits for a response of the target.
const TARGET_WAIT: Duration = Duration::from_secs(10);

pub(super) struct Fence<'a> {
    source: &'a Admin,
    setting: &'static str,
    /// Each topic with the settings that it had.
    topics: Vec<(String, Settings)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Check,
    Change,
}

/// Whether a setting of the source is a fence, which the target must not copy.
pub(super) fn is_fence(name: &str, value: &str) -> bool {
    name == BATCH_BYTES && value.trim().parse().is_ok_and(|bytes: i64| bytes <= MARKER_BYTES)
}

/// Before Kafka 2.6, a follower applies the limit to the batches of its leader too, and then stops
/// copying the partition: <https://issues.apache.org/jira/browse/KAFKA-9617>.
pub(super) async fn check_followers<'t>(
    source: &Admin,
    topics: impl Iterator<Item = &'t TopicDescription>,
) -> Result<()> {
    let replicated = topics.filter(|topic| topic.partitions.iter().any(|it| it.replicas.len() > 1));
    let names = Vec::from_iter(replicated.map(|it| it.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    for broker in source.api_versions().await? {
        let versions = broker.versions?;
        // DescribeClientQuotas came with 2.6.
        if versions.range(ApiKey::DescribeClientQuotas).is_none()
            && versions.offered().iter().any(|(key, ..)| *key == LEADER_AND_ISR)
        {
            return refuse(format!(
                "nothing was switched, because broker {} of the source runs Apache Kafka before 2.6, where a fence stops the replication of {}; stop the clients of the source, and switch with --no-fence",
                broker.node.id,
                names.join(", ")
            ));
        }
    }
    Ok(())
}

impl<'a> Fence<'a> {
    /// Changes nothing, and fails if the user may not fence one of the topics.
    pub(super) async fn prepare(
        source: &'a Admin,
        here: &TargetTopics,
        names: &[String],
        notes: Notes<'_>,
    ) -> Result<Self> {
        let all = topic_settings::read(source, names).await?;
        let topics = all.into_iter().map(|(name, settings)| (name, settings.own)).collect();
        let mut fence = Self { source, setting: STATE, topics };
        // Another source could accept the setting, and ignore it.
        let refusal = match super::source::facts(source).await?.now_ms {
            0 => Some("it does not identify itself as Kalda".to_owned()),
            _ => match fence.check().await {
                Err(error) if error.is_retriable() => return Err(error),
                checked => checked.err().map(|error| error.to_string()),
            },
        };
        if let Some(refusal) = refusal {
            fence.setting = BATCH_BYTES;
            match fence.check().await {
                Err(error) if !error.is_retriable() => {
                    return refuse(format!(
                        "nothing was switched, because the source refuses the fence ({error}). Allow that, or stop its clients and switch with --no-fence"
                    ));
                }
                checked => checked?,
            }
            notes(format!(
                "The source cannot let its producers wait ({refusal}), so the fence makes them fail with MESSAGE_TOO_LARGE."
            ));
        }
        for (name, own) in &mut fence.topics {
            // An interrupted switch has left its fence. The target has the limit from before.
            own.retain(|setting, value| setting != STATE || value != SWITCHING);
            let limit = here.settings.get(name).and_then(|it| it.effective.get(BATCH_BYTES));
            if let Some((value, limit)) = own.get_mut(BATCH_BYTES).zip(limit)
                && is_fence(BATCH_BYTES, value)
            {
                value.clone_from(limit);
            }
        }
        Ok(fence)
    }

    /// Refuses records. Open transactions can still end.
    pub(super) async fn close(&self) -> Result<()> {
        self.set(&self.value()).await
    }

    /// Whether the smallest records pass until [`Fence::seal`].
    pub(super) fn has_gap(&self) -> bool {
        self.setting == BATCH_BYTES
    }

    /// Refuses the smallest records too, once no transaction is open.
    pub(super) async fn seal(&self) -> Result<()> {
        if self.has_gap() { self.set(SEALED).await } else { Ok(()) }
    }

    /// Whether the sealed fence is still there. Another switch that has failed removes it.
    pub(super) async fn is_sealed(&self) -> bool {
        self.is_applied(&self.sealed()).await.is_ok()
    }

    /// After a switch that has failed. It began when the target was as in `here`.
    ///
    /// Another switch may rely on the same fence. So each topic first goes back to the mirror. The controller of the target
    /// refuses that if the topic is switched, and otherwise refuses the last step of the other switch. That switch can
    /// close the topic again and still see the fence, so the step is repeated once the fence is gone.
    pub(super) async fn open(&self, target: &Admin, here: &TargetTopics, notes: Notes<'_>) {
        // The producers of the source must not wait for a target that is down.
        let mut target = Some(target);
        for (name, own) in &self.topics {
            if is_switched_or_resume(&mut target, here, name).await {
                notes(format!("{name} keeps its fence, because another switch has got further."));
                continue;
            }
            let (setting, had) = (self.setting, own.get(self.setting).map(String::as_str));
            if let Err(error) = self.write((name, own), had, Mode::Change).await {
                notes(format!(
                    "{name} still refuses records in the source, because of {setting}: {error}"
                ));
            } else if is_switched_or_resume(&mut target, here, name).await {
                let closed = self.write((name, own), Some(&self.sealed()), Mode::Change).await;
                let rest =
                    closed.map_or_else(|it| format!("failed: {it}"), |()| "succeeded".into());
                notes(format!(
                    "Another switch has opened {name} in the target while its fence was removed, so the source may have later records. Restoring the fence {rest}."
                ));
            }
        }
    }

    fn sealed(&self) -> String {
        if self.has_gap() { SEALED.to_owned() } else { self.value() }
    }

    fn value(&self) -> String {
        if self.setting == STATE { SWITCHING.to_owned() } else { MARKER_BYTES.to_string() }
    }

    async fn set(&self, value: &str) -> Result<()> {
        for (name, own) in &self.topics {
            self.write((name, own), Some(value), Mode::Change).await?;
        }
        Retries::default().repeat(|| self.is_applied(value)).await
    }

    async fn check(&self) -> Result<()> {
        for (name, own) in &self.topics {
            self.write((name, own), Some(&self.value()), Mode::Check).await?;
            if self.has_gap() {
                self.write((name, own), Some(SEALED), Mode::Check).await?;
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        (topic, own): (&str, &Settings),
        value: Option<&str>,
        mode: Mode,
    ) -> Result<()> {
        let op = if value.is_some() { AlterOp::Set } else { AlterOp::Delete };
        let change =
            [ConfigChange { name: self.setting.to_owned(), value: value.map(Into::into), op }];
        let resource = ConfigResource::topic(topic);
        let written = match mode {
            Mode::Check => self.source.check_configs(&resource, &change).await,
            Mode::Change => self.source.alter_configs(&resource, &change).await,
        };
        let about = Error::about(format!("{} of {topic} in the source", self.setting));
        if !matches!(written, Err(kalda_client::Error::UnsupportedApi { .. })) {
            return written.map_err(about);
        }
        // Before Kafka 2.3, a request replaces all settings of a topic.
        let others = own.iter().filter(|(name, _)| *name != self.setting);
        let all = others
            .map(|(name, it)| (name.as_str(), it.as_str()))
            .chain(value.map(|it| (self.setting, it)));
        let configs =
            all.map(|(name, it)| AlterableConfig { name: name.into(), value: Some(it.into()) });
        let resources = vec![AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: topic.to_owned(),
            configs: configs.collect(),
        }];
        let request = AlterConfigsRequest { resources, validate_only: mode == Mode::Check };
        let result = any_broker(self.source).await?.call(&request).await?.responses.pop();
        let result = result.ok_or_else(|| waiting_for("the source"))?;
        check(result.error_code, result.error_message).map_err(about)
    }

    async fn is_applied(&self, value: &str) -> Result<()> {
        let resources = self.topics.iter().map(|(name, _)| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.clone(),
            configuration_keys: Some(vec![self.setting.to_owned()]),
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        for node in self.source.nodes().await? {
            let results = self.source.connection(node.id).await?.call(&request).await?.results;
            let values =
                results.iter().flat_map(|it| &it.configs).filter(|it| it.name == self.setting);
            if values.filter(|it| it.value.as_deref() == Some(value)).count() < self.topics.len() {
                return Err(waiting_for(format!(
                    "broker {} of the source to refuse records",
                    node.id
                )));
            }
        }
        Ok(())
    }
}

/// Gives a topic back to the mirror, or finds that it is switched. Forgets a target that does not respond.
async fn is_switched_or_resume(
    target: &mut Option<&Admin>,
    here: &TargetTopics,
    name: &str,
) -> bool {
    let Some((admin, origin)) = target.zip(here.own(name, ORIGIN)) else { return false };
    let settings = [(ORIGIN, Some(origin.to_owned())), (STATE, Some(FOLLOWING.to_owned()))];
    match timeout(TARGET_WAIT, alter(admin, &ConfigResource::topic(name), settings)).await {
        Ok(altered) => altered.is_err_and(|error| error.has_code(ErrorCode::InvalidConfig)),
        Err(_) => {
            *target = None;
            false
        }
    }
}
