//! Sends records in transactions: consumers with `isolation.level=read_committed` see all records
//! of a transaction or none.

use kalda_client::{Producer, Record, Result};
use kalda_examples::client;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // The id must be unique. A second producer with the same id ends the first one's transaction.
    let client = client().set("transactional.id", "transaction_id_01").build()?;
    let producer = client.producer()?;
    producer.init_transactions().await?;

    producer.begin_transaction()?;
    send(&producer, "committed").await?;
    producer.commit_transaction().await?;

    producer.begin_transaction()?;
    send(&producer, "aborted").await?;
    producer.abort_transaction().await?;

    println!("committed 5 records and aborted 5");
    producer.close().await?;
    Ok(())
}

async fn send(producer: &Producer, value: &str) -> Result<()> {
    for number in 0..5 {
        let record = Record::to("payments").key(format!("k{number}")).value(value.to_owned());
        producer.send(record).await?.await?;
    }
    Ok(())
}
