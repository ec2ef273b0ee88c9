//! Reads the settings of many topics, and tells their own from those that they inherit.

use std::collections::BTreeMap;

use kalda_client::{Admin, ErrorCode};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use crate::error::check;
use crate::leaders::any_broker;
use crate::manifest::Settings;
use crate::patience::Patience;
use crate::{Error, Result};

/// With other defaults for these, another cluster could delete restored records, or refuse new ones.
const EFFECTIVE: &[&str] = &[
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "message.timestamp.type",
    "max.message.bytes",
];
/// `ConfigResource.Type.TOPIC` and `ConfigSource.TOPIC_CONFIG`.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;
const TOPICS_PER_REQUEST: usize = 500;

#[derive(Default)]
pub(crate) struct TopicSettings {
    pub(crate) own: Settings,
    /// The values of [`EFFECTIVE`], from any source.
    pub(crate) effective: Settings,
}

/// Leaves out topics that the broker does not know.
pub(crate) async fn read(
    admin: &Admin,
    topics: &[String],
) -> Result<BTreeMap<String, TopicSettings>> {
    read_each(admin, topics).await?.into_iter().map(|(name, it)| Ok((name, it?))).collect()
}

/// Like [`read`], with an error of its own for each topic.
pub(crate) async fn read_each(
    admin: &Admin,
    topics: &[String],
) -> Result<BTreeMap<String, Result<TopicSettings>>> {
    let mut all = BTreeMap::new();
    for some in topics.chunks(TOPICS_PER_REQUEST) {
        let resources = some.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.clone(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let describe = || async { Ok::<_, Error>(any_broker(admin).await?.call(&request).await?) };
        for result in Patience::default().repeat(describe).await?.results {
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                continue;
            }
            let subject = format!("the settings of {}", result.resource_name);
            let checked = check(result.error_code, result.error_message);
            let mut settings = TopicSettings::default();
            for config in result.configs {
                let Some(value) = config.value else { continue };
                if EFFECTIVE.contains(&config.name.as_str()) {
                    settings.effective.insert(config.name.clone(), value.clone());
                }
                if config.config_source == SET_ON_TOPIC {
                    settings.own.insert(config.name, value);
                }
            }
            let read = checked.map(|()| settings).map_err(Error::about(subject));
            all.insert(result.resource_name, read);
        }
    }
    Ok(all)
}
