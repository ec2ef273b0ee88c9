//! Loads with Kalda's client: fill a topic, and read it in a consumer group or in a share group.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{Client, Record};

use crate::Outcome;
use crate::options::{Load, LoadKind};

const RECORD_LEN: usize = 100;

/// Puts the load on a running broker, and prints its rate.
pub(crate) fn put(load: &Load) -> Outcome<()> {
    let Load { kind, address, topic, amount } = load;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let group = format!("group-{}", std::process::id());
    let begun = Instant::now();
    match kind {
        LoadKind::Group => runtime.block_on(read_in_group(*address, topic, &group, *amount))?,
        LoadKind::Share => runtime.block_on(read_shared(*address, topic, &group, *amount))?,
        _ => runtime.block_on(fill(*address, topic, *amount))?,
    }
    println!("{:.0} records/s", *amount as f64 / begun.elapsed().as_secs_f64());
    Ok(())
}

async fn fill(broker: SocketAddr, topic: &str, records: u64) -> Outcome<()> {
    let producer = Client::builder(&broker.to_string()).build()?.producer()?;
    let value = vec![b'x'; RECORD_LEN];
    for _ in 0..records {
        let _delivery = producer.send(Record::to(topic).value(value.clone())).await?;
    }
    producer.close().await?;
    Ok(())
}

async fn read_in_group(broker: SocketAddr, topic: &str, group: &str, records: u64) -> Outcome<()> {
    let builder = Client::builder(&broker.to_string()).set("group.id", group);
    let client =
        builder.set("group.protocol", "consumer").set("auto.offset.reset", "earliest").build()?;
    let mut consumer = client.group_consumer(topic)?;
    let mut seen = 0;
    while seen < records {
        seen += consumer.poll(Duration::from_secs(1)).await?.len() as u64;
    }
    Ok(consumer.close().await?)
}

async fn read_shared(broker: SocketAddr, topic: &str, group: &str, records: u64) -> Outcome<()> {
    let client = Client::builder(&broker.to_string()).set("group.id", group).build()?;
    let from_start = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        value: Some("earliest".to_owned()),
        op: AlterOp::Set,
    };
    let group = ConfigResource { kind: ResourceType::Group, name: group.to_owned() };
    client.admin().alter_configs(&group, &[from_start]).await?;
    let mut consumer = client.share_consumer([topic.to_owned()])?;
    let mut seen = 0;
    while seen < records {
        seen += consumer.poll(Duration::from_secs(1)).await?.len() as u64;
    }
    Ok(consumer.close().await?)
}
