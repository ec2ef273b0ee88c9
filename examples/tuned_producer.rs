//! Settings for throughput: larger batches that wait longer, and compression. And settings for
//! safety, which are the defaults.

use kalda_client::{Record, Result};
use kalda_examples::client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let client = client()
        .set("batch.size", "65536")
        .set("linger.ms", "100")
        .set("compression.type", "snappy")
        .set("buffer.memory", "67108864")
        // Every in-sync replica stores a record before it counts as sent.
        .set("acks", "all")
        // The broker recognises repeated batches, so no record is stored twice.
        .set("enable.idempotence", "true")
        .build()?;
    let producer = client.producer()?;
    let mut deliveries = Vec::new();
    for number in 0..10_000 {
        // Waits while `buffer.memory` is full, so the program never runs out of memory.
        let record = Record::to("my_topic1").value(format!("line {number}"));
        deliveries.push(producer.send(record).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    println!("sent 10000 records");
    producer.close().await?;
    Ok(())
}
