//! A Kafka client in pure Rust, for Apache Kafka from 3.9 on and for Kalda.
//!
//! ```no_run
//! use kalda_client::{Client, Record, Result};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<()> {
//!     let client = Client::builder("localhost:9092")
//!         .set("group.id", "greeters")
//!         .set("auto.offset.reset", "earliest")
//!         .build()?;
//!
//!     let producer = client.producer()?;
//!     producer.send(Record::to("greetings").key("en").value("hello")).await?.await?;
//!
//!     let mut consumer = client.group_consumer("greetings")?;
//!     let record = consumer.next().await?;
//!     println!("{:?} at {}", record.value, record.offset);
//!     consumer.close().await
//! }
//! ```
//!
//! # What there is
//! - [`Producer`]: batches, compression, idempotence, transactions, futures or callbacks.
//! - [`GroupConsumer`]: a member of a group, in both group protocols. It commits positions by itself,
//!   on request, or only for marked records, and calls a [`RebalanceListener`].
//!   [`for_each_concurrent`](GroupConsumer::for_each_concurrent) is the loop of a service: many records at
//!   the same time, retries, and a graceful end. With a [`Marker`] you write your own.
//! - [`TransactSession`]: reads, transforms and writes in transactions.
//! - [`Consumer`] with its own partitions, and an [`OffsetManager`] for their offsets.
//! - [`OffsetStore`]: offsets in your own database, so that each record counts exactly once.
//! - [`ShareConsumer`]: a queue, whose records are acknowledged one by one.
//! - [`Admin`]: topics, groups, settings, ACLs, quotas and the cluster.
//! - [`Interceptor`]: sees all records, for example to trace them. [`Metrics`]: what a client has done.
//!   [`Statistics`]: latencies, queues and topics, too.
//!
//! The page of each main type begins with an example. The directory `examples` of the repository has whole programs.
//!
//! # Rules
//! - Settings have Kafka's names, defaults and units ([`ClientBuilder::set`]). Times are in
//!   milliseconds and sizes in bytes. [`ClientBuilder::strict`] refuses misspelt names.
//! - `security.protocol`, `ssl.*` and `sasl.*` are as in Java. [`ClientBuilder::token_provider`] logs in with
//!   the identity of a cloud.
//! - Calls repeat what can succeed later, and end after `default.api.timeout.ms` or the time that
//!   they name. An [`Error`] is final unless [`Error::is_retriable`] says otherwise.
//! - Every future can be dropped at any time. Dropping a handle ends the tasks that it started, but a
//!   [`Producer`] first sends the records that it has accepted.
//! - A tokio runtime with IO and time must run.
//!
//! # Features
//! All but `msk` are on by default. An error names the feature that a setting needs.
//!
//! | Feature | For |
//! |---|---|
//! | `gzip`, `snappy`, `lz4`, `zstd` | the codecs. Consumers need those of their producers |
//! | `tls` | `security.protocol=SSL` and `SASL_SSL` |
//! | `tls-pem`, `tokens` | less than `tls` and `oauthbearer`: PEM and JKS without PKCS12 and without passwords of keys |
//! | `scram` | `sasl.mechanism=SCRAM-SHA-256` and `SCRAM-SHA-512` |
//! | `oauthbearer` | `sasl.mechanism=OAUTHBEARER`, and the module `http` |
//! | `msk` | `sasl.mechanism=AWS_MSK_IAM`: Amazon MSK with the AWS credentials of the environment |
//! | `metrics` | the series below |
//!
//! # Metrics
//! Install a recorder of the crate [`metrics`](https://docs.rs/metrics) before you build a client. All names
//! begin with `kafka_client_`, and all series have the label `client_id`.
//!
//! | Series | Kind |
//! |---|---|
//! | each field of [`Metrics`], such as `sent_records_total` | counter |
//! | `topic_sent_records_total`, `topic_sent_bytes_total`, `topic_failed_records_total`, `topic_fetched_bytes_total` | counter, by `topic` |
//! | `request_seconds` by `api`, `delivery_seconds` | histogram |
//! | `buffered_bytes`, `open_batches` | gauge |

// The broker and the tools use this crate too. It must not depend on broker code.

mod backoff;
mod bootstrap;
mod client;
mod cluster;
mod connection;
mod coordinator;
mod environment;
mod error;
mod group_offsets;
mod interceptor;
mod loss;
mod metadata;
mod metrics;
mod offset_manager;
mod offsets;
mod ongoing;
mod transact;
mod versions;

pub mod admin;
pub mod config;
pub mod consumer;
#[cfg(feature = "tokens")]
pub mod http;
pub mod producer;

pub use admin::Admin;
pub use bootstrap::{HostPort, parse_servers};
pub use client::{Client, ClientBuilder};
pub use cluster::Node;
pub use config::{ConfigError, Properties};
pub use connection::{Connection, Token};
pub use consumer::{
    Acknowledge, ConsumedRecord, Consumer, GroupConsumer, Job, Marker, OffsetStore, Queues,
    RebalanceListener, Rebalancing, Receipt, RecordStream, Seek, Settlement, ShareConsumer,
    SharedRecord, StoreResult, Subscription,
};
pub use environment::Environment;
pub use error::Error;
pub use group_offsets::{CommittedOffset, CommittedOffsets, ConsumerGroupMetadata};
pub use interceptor::Interceptor;
pub use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicPartition, Uuid};
pub use kalda_protocol::{ApiKey, ErrorCode};
pub use kalda_records::TimestampType;
pub use metrics::{Latency, Metrics, Statistics, TopicStatistics};
pub use offset_manager::OffsetManager;
pub use offsets::{ListedOffset, OffsetSpec};
pub use producer::{Delivery, Partitioner, Producer, Record, RecordMetadata};
pub use transact::TransactSession;
pub use versions::ApiVersionTable;

/// The result of a client call.
pub type Result<T> = std::result::Result<T, Error>;

/// A future whose code is compiled once, however many callers await it.
#[doc(hidden)]
pub type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
