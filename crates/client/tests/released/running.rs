//! An application of that time, with the names of the first release where they differ.

#![allow(deprecated, reason = "applications may still use these names")]

use std::time::Duration;

use kalda_client::admin::{Admin, NewTopic};
use kalda_client::config::{ProducerConfig, Properties};
use kalda_client::{
    Client, OffsetSpec, Record, Result, Seek, ShareConsumer, TopicPartition, World,
};
use kalda_testing::Broker;

use crate::released::implementing::Own;

const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn an_application_of_an_earlier_release_runs() -> Result<()> {
    let broker = Broker::start().await;
    let World { clock, rng, net } = World::default();
    let own = Own::default();
    let client = Client::builder(&broker.bootstrap_servers())
        .client_id("billing")
        .set("group.id", "billing")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .set("transactional.id", "billing-1")
        .properties(Properties::from_bytes(b"linger.ms=1\n"))
        .world(World { clock, rng, net })
        .interceptor(own.clone())
        .build()?;

    let admin: Admin = client.admin();
    admin.create_topic(&NewTopic::new("orders", 3), false).await?;
    assert_eq!(admin.describe_features(None).await?.features.is_empty(), false);

    let producer = client.producer_with(Box::new(own.clone()))?;
    producer.init_transactions().await?;
    producer.begin_transaction()?;
    let record = Record::to("orders").key("1").value("tea").header("shop", None);
    let metadata = producer.send(record).await?.await?;
    assert_eq!(metadata.offset, Some(0));
    producer.commit_transaction().await?;

    let partition = TopicPartition::new("orders", 0);
    let mut consumer = client.group_consumer("orders")?;
    consumer.set_rebalance_listener(own.clone());
    let record = consumer.next().await?;
    assert_eq!(record.value.as_deref(), Some(&b"tea"[..]));
    consumer.commit().await?;
    consumer.seek(&partition, Seek::Earliest)?;
    assert_eq!(consumer.poll(LONG).await?.len(), 1);
    assert_eq!(consumer.lag(&partition), Some(0));
    producer.begin_transaction()?;
    producer.send_offsets(&consumer.offsets_to_commit(), &consumer.group_metadata()).await?;
    producer.abort_transaction().await?;
    consumer.close().await?;
    producer.close().await;

    let listed = admin.list_offsets(&[(partition.clone(), OffsetSpec::Earliest)].into()).await?;
    assert_eq!(listed.len(), 1);
    let manager = client.offset_manager()?;
    manager.mark(&record);
    manager.commit().await?;
    assert_eq!(manager.committed(&[partition.clone()]).await?[&partition].offset, 1);
    let shared: ShareConsumer = client.share_consumer(["orders"])?;
    shared.close().await?;

    let (config, unknown) =
        ProducerConfig::from_properties(&Properties::from_bytes(b"bootstrap.servers=a:1\nb=1"))?;
    assert_eq!((config.linger_ms, unknown), (5, vec!["b".to_owned()]));
    let seen = own.0.lock().clone();
    for call in ["partition", "on_sent", "on_consume", "on_commit", "on_assigned", "on_revoked"] {
        assert!(seen.contains(&call), "{call}: {seen:?}");
    }
    Ok(())
}
