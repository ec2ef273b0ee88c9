//! A service that keeps orders in a topic and handles 16 of them at the same time.
//!
//! ```sh
//! cargo run --example concurrent
//! curl --data '2 apples' localhost:8080
//! ```
//!
//! Only finished records are committed, so none is lost when the process is killed. The member that
//! continues repeats at most the 16 in flight. On Ctrl-C the service finishes them first.
//!
//! `ORDERS_ADDRESS` names another address than `localhost:8080`.

mod web;

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::ConsumedRecord;
use kalda_examples::{client, interrupted};
use tokio::net::TcpListener;
use tokio::time::sleep;

const TOPIC: &str = "orders";
const IN_FLIGHT_MAX: usize = 16;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = client()
        .set("group.id", "order_handlers")
        .set("auto.offset.reset", "earliest")
        // Commit all the time instead of every five seconds.
        .set("auto.commit.interval.ms", "0")
        .build()?;
    let producer = Arc::new(client.producer()?);
    let mut consumer = client.group_consumer(TOPIC)?;

    let address = std::env::var("ORDERS_ADDRESS");
    let listener = TcpListener::bind(address.as_deref().unwrap_or("localhost:8080")).await?;
    println!("http://{}", listener.local_addr()?);
    let web = tokio::spawn(web::serve(listener, Arc::clone(&producer)));

    consumer.for_each_concurrent(IN_FLIGHT_MAX, interrupted(), handle).await?;
    consumer.close().await?;
    println!("left the group");
    web.await??;
    producer.shutdown().await?;
    Ok(())
}

/// Handles one record. After an error the service tries again, and its partition waits until then.
async fn handle(record: ConsumedRecord) -> io::Result<()> {
    let order = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
    println!("begins {}/{} {order}", record.partition, record.offset);
    // Here a real service calls its database and other services.
    sleep(Duration::from_millis(record.offset.0.unsigned_abs() * 7 % 20)).await;
    println!("finished {order}");
    Ok(())
}
