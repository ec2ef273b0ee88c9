//! Chooses the partition by the value of a record instead of its key.

use kalda_client::producer::partition_of_key;
use kalda_client::{Partitioner, Record, Result};
use kalda_examples::client;

struct ByValue;

impl Partitioner for ByValue {
    fn partition(&self, record: &Record, partition_count: i32, _available: &[i32]) -> i32 {
        // The hash that the Java client uses for keys.
        partition_of_key(record.value.as_deref().unwrap_or_default(), partition_count)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let producer = client().build()?.producer_with(Box::new(ByValue))?;
    for number in 0..5 {
        let record = Record::to("my_topic1").key("same").value(format!("v{number}"));
        let sent = producer.send(record).await?.await?;
        println!("v{number} is in partition {}", sent.partition.partition);
    }
    producer.close().await?;
    Ok(())
}
