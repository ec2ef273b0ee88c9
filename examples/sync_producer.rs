//! Sends records one after the other, and waits for the broker's response to each.

use kalda_client::{Record, Result};
use kalda_examples::client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let producer = client().build()?.producer()?;
    for number in 0..5 {
        let record = Record::to("my_topic1")
            .key(format!("k{number}"))
            .value(format!("v{number}"))
            .header("source", Some("sync_producer".into()));
        // The first await puts the record into a batch, the second one waits for the response.
        let sent = producer.send(record).await?.await?;
        println!("sent to {} at offset {}", sent.partition, sent.offset.unwrap_or(-1));
    }
    producer.close().await?;
    Ok(())
}
