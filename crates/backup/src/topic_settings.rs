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
    let mut all: BTreeMap<String, TopicSettings> = BTreeMap::new();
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
            check(result.error_code, result.error_message).map_err(Error::about(subject))?;
            let settings = all.entry(result.resource_name).or_default();
            for config in result.configs {
                let Some(value) = config.value else { continue };
                if EFFECTIVE.contains(&config.name.as_str()) {
                    settings.effective.insert(config.name.clone(), value.clone());
                }
                if config.config_source == SET_ON_TOPIC {
                    settings.own.insert(config.name, value);
                }
            }
        }
    }
    Ok(all)
}
