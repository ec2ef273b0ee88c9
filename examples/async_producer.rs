//! Sends records without waiting for each. Callbacks get the results.
//!
//! The producer repeats failed sends itself. A callback gets an error only when repeating cannot
//! help, or after `delivery.timeout.ms`.

use kalda_client::{Record, Result};
use kalda_examples::client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let producer = client().build()?.producer()?;
    for number in 0..5 {
        let record = Record::to("my_topic1").key(format!("k{number}")).value(format!("v{number}"));
        let report = |result: Result<kalda_client::RecordMetadata>| match result {
            Ok(sent) => println!("sent to {}", sent.partition),
            Err(error) => eprintln!("not sent: {error}"),
        };
        producer.send_with(record, report).await;
    }
    // Waits for all records and callbacks.
    producer.close().await?;
    Ok(())
}
