//! Gives a new cluster the past of an older one: a full history of changes, and files in all partitions of
//! `__share_group_state`. Both have a bound, but the weekly work alone would take years to reach it.

use kalda_client::{Admin, Error, Result, TopicPartition};
use kalda_extensions::state::change::ENTRIES_MAX;
use kalda_extensions::state::queue::ORDER_BY_KEY;
use kalda_metadata::ResourceType;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use kalda_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use kalda_security::AclFilter;

use super::company::right_of;

const TIMEOUT_MS: i32 = 30_000;

/// Adds and removes topics, settings, rights and queues, many in each request.
pub(super) async fn add(admin: &Admin) -> Result<()> {
    let names = Vec::from_iter((0..ENTRIES_MAX / 2).map(|number| format!("earlier-{number:03}")));
    let connection = admin.random_connection().await?;

    let new = |name: &String| CreatableTopic {
        name: name.clone(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let topics = names.iter().map(new).collect();
    let request = CreateTopicsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    check(connection.call(&request).await?.topics.iter().map(|it| it.error_code))?;

    let setting = AlterableConfig { name: ORDER_BY_KEY.to_owned(), value: Some("true".to_owned()) };
    for configs in [vec![setting], Vec::new()] {
        let group = |name: &String| AlterConfigsResource {
            resource_type: ResourceType::Group as i8,
            resource_name: name.clone(),
            configs: configs.clone(),
        };
        let resources = names.iter().map(group).collect();
        let request = AlterConfigsRequest { resources, validate_only: false };
        check(connection.call(&request).await?.responses.iter().map(|it| it.error_code))?;
    }

    admin.create_acls(&Vec::from_iter(names.iter().map(|name| right_of(name)))).await?;
    admin.delete_acls(&[AclFilter::ANY]).await?;

    let starts = names.iter().map(|name| (TopicPartition::new(&**name, 0), 0)).collect();
    for queue in ["earlier-a", "earlier-b"] {
        admin.alter_share_group_offsets(queue, &starts).await?;
        admin.delete_group(queue).await?;
    }

    let old = |name: &String| DeleteTopicState { name: Some(name.clone()), ..Default::default() };
    let topics = names.iter().map(old).collect();
    let request = DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
    check(connection.call(&request).await?.responses.iter().map(|it| it.error_code))
}

fn check(mut codes: impl Iterator<Item = i16>) -> Result<()> {
    codes.find_map(|code| Error::from_code(code, None)).map_or(Ok(()), Err)
}
