//! Counts the page views of a blog exactly once.
//!
//! The blog sends a record for each view. A group of processes counts them in a SQLite database. The
//! counts and the offsets change in one database transaction, so a view counts once, also when a
//! process is killed at any moment.
//!
//! ```sh
//! cargo run --example page_views -- blog             # http://localhost:8080
//! cargo run --example page_views -- count            # start it several times
//! cargo run --example page_views -- visit rust 1000  # 1000 views of the post "rust"
//! ```
//!
//! `PAGE_VIEWS_DB` names another database, `PAGE_VIEWS_ADDRESS` another address for the blog.

mod blog;
mod database;

use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use kalda_client::{ConsumedRecord, GroupConsumer, Record};
use kalda_examples::{client, interrupted};
use rusqlite::{Connection, TransactionBehavior};

use database::Offsets;

const TOPIC: &str = "page-views";

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["blog"] => blog::serve().await,
        ["count"] => count().await,
        ["visit", post, times] => visit(post, times.parse()?).await,
        _ => Err("usage: page_views blog | count | visit POST TIMES".into()),
    }
}

async fn visit(post: &str, times: u32) -> Outcome {
    let producer = client().build()?.producer()?;
    let mut deliveries = Vec::new();
    for _ in 0..times {
        deliveries.push(producer.send(view_of(post)).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    producer.close().await?;
    println!("{times} views of {post}");
    Ok(())
}

/// The record of one view. Its key spreads the posts over the partitions.
fn view_of(post: &str) -> Record {
    Record::to(TOPIC).key(post.to_owned()).value(post.to_owned())
}

async fn count() -> Outcome {
    let client = client()
        .set("group.id", "page-view-counters")
        .set("auto.offset.reset", "earliest")
        // The others take over this long after a process was killed.
        .set("session.timeout.ms", "10000")
        .build()?;
    let mut database = database::open()?;
    let mut consumer = client.group_consumer(TOPIC)?;
    consumer.set_offset_store(Offsets(Box::new(database::open()?)));
    let mut stop = pin!(interrupted());
    println!("counting");
    loop {
        let records = tokio::select! {
            records = consumer.poll(Duration::from_secs(10)) => records?,
            () = &mut stop => break,
        };
        if let Err(error) = store(&mut database, &mut consumer, &records) {
            // The transaction is rolled back. Read the records again, unless another process has
            // counted them.
            eprintln!("{error}");
            consumer.reload_offsets()?;
        }
    }
    consumer.close().await?;
    Ok(())
}

fn store(
    database: &mut Connection,
    consumer: &mut GroupConsumer,
    records: &[ConsumedRecord],
) -> Outcome {
    let transaction = database.transaction_with_behavior(TransactionBehavior::Immediate)?;
    for record in records {
        let post = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
        database::add_view(&transaction, &post)?;
    }
    consumer.save_offsets(&mut Offsets(&*transaction))?;
    transaction.commit()?;
    Ok(())
}
