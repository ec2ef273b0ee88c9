//! Creates the topics that hold the records of coordinators, and corrects their settings
//! (`DefaultAutoTopicCreationManager`).

use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::{ResourceType, TopicImage};
use kalda_net::task::spawn_local;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::CreateTopicsRequest;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::config::settings::InternalTopic;
use crate::coordinators::Coordinators;

/// The pause after a failed creation. It doubles from one to the next, up to some seconds.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const DOUBLINGS_MAX: u32 = 7;

/// Checks the existing topic. Logs wrong settings, and corrects those that can lose records.
pub(super) fn inspect(
    topic: InternalTopic,
    coordinators: &Arc<Coordinators>,
    existing: &TopicImage,
) {
    let (name, wanted) =
        (topic.name, topic.configured_partitions(&coordinators.node.config.settings));
    let partitions = existing.partitions.len();
    if i32::try_from(partitions) != Ok(wanted) {
        tracing::warn!(
            "{name} has {partitions} partition(s), and {} says {wanted}. The number cannot change once the topic is in use: it decides where each key is stored",
            topic.partitions
        );
    }
    let repairs =
        topic.repairs(&coordinators.node.config.settings, &coordinators.node.image(), existing);
    if repairs.is_empty() {
        return;
    }
    let text = repairs.iter().map(|(name, value)| format!("{name}={value}"));
    let text = text.collect::<Vec<_>>().join(", ");
    tracing::warn!(
        "{name} was created with the settings of an ordinary topic, and would lose its records. The broker sets {text}"
    );
    let coordinators = Arc::clone(coordinators);
    spawn_local(async move {
        if let Err(error) = alter(&coordinators.cluster, name, repairs).await {
            tracing::error!("the settings of {name} cannot be changed: {error}. Set {text}");
        }
    });
}

async fn alter(
    cluster: &Cluster,
    topic: &str,
    settings: Vec<(&'static str, String)>,
) -> Result<(), String> {
    let configs = settings.into_iter().map(|(name, value)| AlterableConfig {
        name: name.to_owned(),
        config_operation: 0,
        value: Some(value),
    });
    let resource = AlterConfigsResource {
        resource_type: ResourceType::Topic as i8,
        resource_name: topic.to_owned(),
        configs: configs.collect(),
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let altered = cluster.controller_channel.call(cluster, &request).await;
    let altered = altered.map_err(|error| error.to_string())?;
    match altered.responses.first() {
        Some(refused) if refused.error_code != ErrorCode::None.code() => {
            Err(refused.error_message.clone().unwrap_or_default())
        }
        _ => Ok(()),
    }
}

/// The attempts to create one internal topic. There is one attempt at a time, with a pause after a
/// failure, for any number of FindCoordinator requests.
#[derive(Debug, Default)]
pub(super) struct Creating {
    last_failure: tokio::sync::Mutex<Option<Failure>>,
}

#[derive(Debug)]
struct Failure {
    reason: String,
    attempts: u32,
    retry_at: Instant,
}

impl Creating {
    /// The number of consecutive failures.
    #[cfg(test)]
    pub(super) async fn failed_attempts(&self) -> u32 {
        self.last_failure.lock().await.as_ref().map_or(0, |failure| failure.attempts)
    }

    /// Creates the topic, unless it exists.
    pub(super) async fn create(
        &self,
        coordinators: &Arc<Coordinators>,
        topic: &InternalTopic,
    ) -> Result<(), ErrorCode> {
        let mut last_failure = self.last_failure.lock().await;
        let before = last_failure.as_ref();
        if coordinators.node.image().topics.by_name(topic.name).is_some() {
            return Ok(());
        }
        if before.is_some_and(|failure| Instant::now() < failure.retry_at) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let Err(reason) = create(coordinators, topic).await else {
            *last_failure = None;
            return Ok(());
        };
        if before.is_none_or(|failure| failure.reason != reason) {
            tracing::error!("{} cannot be created: {reason}. The broker tries again", topic.name);
        }
        let attempts = before.map_or(0, |failure| failure.attempts) + 1;
        let pause = FIRST_PAUSE * 2_u32.pow(attempts.min(DOUBLINGS_MAX) - 1);
        let retry_at = Instant::now() + pause;
        *last_failure = Some(Failure { reason, attempts, retry_at });
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

async fn create(coordinators: &Arc<Coordinators>, topic: &InternalTopic) -> Result<(), String> {
    let topic = topic
        .creatable(&coordinators.node.config.settings, coordinators.node.image().brokers.len());
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let response =
        coordinators.cluster.controller_channel.call(&coordinators.cluster, &request).await;
    let response = response.map_err(|error| error.to_string())?;
    let Some(result) = response.topics.first() else { return Ok(()) };
    match ErrorCode::from_code(result.error_code) {
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
        _ => Err(result.error_message.clone().unwrap_or_default()),
    }
}
