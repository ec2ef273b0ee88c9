//! The [`Client`], which creates producers, consumers and admin handles.

use std::sync::Arc;

use kalda_net::memory::Budget;

use crate::cluster::Cluster;
use crate::config::{
    self, ClientConfig, ConfigError, ConsumerConfig, GroupConfig, ProducerConfig, Properties,
    ShareConfig, Unknown,
};
use crate::connection::{Token, Tokens};
use crate::interceptor::Interceptors;
use crate::metrics::{self, Metrics};
use crate::{
    Admin, Consumer, Environment, GroupConsumer, Interceptor, OffsetManager, Partitioner, Producer,
    Result, ShareConsumer, Statistics, Subscription, TransactSession, Uuid,
};

/// The settings of a [`Client`] that is being built.
#[derive(Clone, Debug, Default)]
pub struct ClientBuilder {
    properties: Properties,
    environment: Environment,
    interceptors: Interceptors,
    tokens: Option<Tokens>,
    memory: Option<Arc<Budget>>,
    unknown: Unknown,
}

impl ClientBuilder {
    /// Sets `client.id`.
    #[must_use]
    pub fn client_id(self, id: &str) -> Self {
        self.set("client.id", id)
    }

    /// Sets any Kafka setting.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.properties.set(key, value);
        self
    }

    /// Adds all of `properties`; they replace existing values.
    #[must_use]
    pub fn properties(mut self, properties: Properties) -> Self {
        self.properties.extend(properties);
        self
    }

    /// Uses this clock, randomness and network instead of the system's.
    #[must_use]
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Lets consumers share a budget for their batches. For the readers inside a broker.
    #[doc(hidden)]
    #[must_use]
    pub fn memory(self, memory: Arc<Budget>) -> Self {
        Self { memory: Some(memory), ..self }
    }

    /// Lets `interceptor` see all records and commits. Repeated calls add more of them.
    #[must_use]
    pub fn interceptor(mut self, interceptor: impl Interceptor + 'static) -> Self {
        self.interceptors.0.push(Arc::new(interceptor));
        self
    }

    /// Logs in with tokens that `provider` returns, by the mechanism OAUTHBEARER: for the identity
    /// services of clouds. Needs `security.protocol=SASL_SSL`, and no other `sasl.*`. Amazon MSK needs no provider
    /// with the feature `msk`, unless its credentials come from a source that only the SDK of AWS knows.
    ///
    /// Each new connection needs a token, and gets the last one while it is valid for long enough. An error
    /// of the provider counts as a failed connection, so calls try again.
    ///
    /// ```no_run
    /// use kalda_client::{Client, Token};
    /// # async fn generate_auth_token(_region: &str) -> std::io::Result<(String, i64)> {
    /// #     Ok((String::new(), 0))
    /// # }
    ///
    /// # fn main() -> kalda_client::Result<()> {
    /// let client = Client::builder("b-1.example.kafka.eu-west-1.amazonaws.com:9098")
    ///     .set("security.protocol", "SASL_SSL")
    ///     .token_provider(|| async {
    ///         // From the crate aws-msk-iam-sasl-signer.
    ///         let (token, expires_at_ms) = generate_auth_token("eu-west-1").await?;
    ///         Ok(Token::new(token).expires_at_ms(expires_at_ms))
    ///     })
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn token_provider<F>(mut self, provider: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = std::result::Result<Token, Box<dyn std::error::Error + Send + Sync>>>
            + Send
            + 'static,
    {
        self.tokens = Some(Tokens::new(provider));
        self
    }

    /// Makes settings that no Kafka client knows an error, which names the most similar one. Without it, they
    /// only cause a warning, because applications may keep settings of their own among Kafka's. A misspelt
    /// setting for TLS or SASL is an error in either case.
    ///
    /// ```
    /// use kalda_client::Client;
    ///
    /// let client = Client::builder("localhost:9092").set("max.pol.records", "10").strict();
    /// let error = client.build().unwrap_err().to_string();
    /// assert!(error.ends_with("Did you mean max.poll.records?"), "{error}");
    /// ```
    #[must_use]
    pub fn strict(mut self) -> Self {
        self.unknown = Unknown::Refuse;
        self
    }

    /// Creates the client. It connects at its first request.
    ///
    /// # Errors
    /// A setting has an invalid value, or a name that [`strict`](Self::strict) describes.
    pub fn build(mut self) -> Result<Client> {
        self.properties.resolve()?;
        if self.tokens.is_some() {
            config::leave_login_to_tokens(&mut self.properties)?;
        }
        let (mut config, _) = ClientConfig::from_properties(&self.properties)?;
        config.tokens = self.tokens.or(config.tokens);
        config::check_names(&self.properties, self.unknown)?;
        Ok(Client {
            properties: self.properties,
            cluster: Cluster::new(config, self.environment, self.interceptors, self.memory),
        })
    }
}

/// A client of one cluster. Admin calls and consumers share its connections. A producer has its
/// own, so that its batches never wait behind a long poll.
#[derive(Clone, Debug)]
pub struct Client {
    properties: Properties,
    pub(crate) cluster: Arc<Cluster>,
}

impl Client {
    /// A builder with these `bootstrap.servers` (`host:port,…`).
    #[must_use]
    pub fn builder(bootstrap_servers: &str) -> ClientBuilder {
        ClientBuilder::default().set("bootstrap.servers", bootstrap_servers)
    }

    /// The admin calls.
    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.cluster))
    }

    /// What the admin calls and the consumers of this client have done so far, except share consumers. A producer has
    /// [its own](Producer::metrics).
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.cluster.counters.snapshot()
    }

    /// As [`metrics`](Self::metrics), with the latencies of all requests. A producer has
    /// [its own](Producer::statistics).
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        self.cluster.counters.statistics()
    }

    /// The id under which the brokers know these metrics (KIP-714). A producer has
    /// [its own](Producer::instance_id).
    ///
    /// # Errors
    /// `enable.metrics.push` is `false`, or no broker gives an id within `default.api.timeout.ms`.
    pub async fn instance_id(&self) -> Result<Uuid> {
        metrics::instance_id(&self.cluster).await
    }

    /// A producer with this client's settings. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A producer setting has an invalid value.
    pub fn producer(&self) -> Result<Producer> {
        let (config, _) = ProducerConfig::from_properties(&self.properties)?;
        Ok(Producer::new(config, &self.cluster, None))
    }

    /// A producer that lets `partitioner` choose the partitions.
    ///
    /// # Errors
    /// A producer setting has an invalid value.
    pub fn producer_with(&self, partitioner: Box<dyn Partitioner>) -> Result<Producer> {
        let (config, _) = ProducerConfig::from_properties(&self.properties)?;
        Ok(Producer::new(config, &self.cluster, Some(partitioner)))
    }

    /// A consumer with this client's settings.
    ///
    /// # Errors
    /// A consumer setting has an invalid value.
    pub fn consumer(&self) -> Result<Consumer> {
        let (config, _) = ConsumerConfig::from_properties(&self.properties)?;
        Ok(Consumer::new(config, Arc::clone(&self.cluster)))
    }

    /// A consumer with some other settings. For Kalda's own readers.
    #[doc(hidden)]
    pub fn consumer_with(&self, settings: &[(&str, &str)]) -> Result<Consumer> {
        let mut properties = self.properties.clone();
        settings.iter().for_each(|(name, value)| properties.set(*name, *value));
        Self { properties, cluster: Arc::clone(&self.cluster) }.consumer()
    }

    /// A consumer in the group `group.id`. It reads topics by name (`"orders"`, `["a", "b"]`) or by
    /// [pattern](Subscription::pattern). Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A setting has an invalid value, `group.id` is missing, or the pattern is not a regular
    /// expression.
    pub fn group_consumer(&self, topics: impl Into<Subscription>) -> Result<GroupConsumer> {
        let (config, _) = ConsumerConfig::from_properties(&self.properties)?;
        let group = GroupConfig::from_properties(&self.properties)?;
        GroupConsumer::start(group, config, Arc::clone(&self.cluster), topics.into())
    }

    /// Reads topics as [`group_consumer`](Self::group_consumer), and writes in the same transactions. Needs
    /// `group.id` and `transactional.id`. It sets `enable.auto.commit=false`, and unless `isolation.level`
    /// is set, it reads committed records only. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A setting has an invalid value or is missing, or the pattern is not a regular expression.
    pub fn transact_session(&self, topics: impl Into<Subscription>) -> Result<TransactSession> {
        let mut properties = self.properties.clone();
        if properties.get("transactional.id").is_none() {
            return Err(ConfigError::new("transactional.id must be set for transactions").into());
        }
        properties.set("enable.auto.commit", "false");
        // The positions are committed, not marks.
        properties.remove("enable.auto.offset.store");
        if properties.get("isolation.level").is_none() {
            properties.set("isolation.level", "read_committed");
        }
        let client = Self { properties, cluster: Arc::clone(&self.cluster) };
        Ok(TransactSession::new(client.group_consumer(topics)?, client.producer()?))
    }

    /// Manages the offsets of the group `group.id` for consumers that assign themselves their
    /// partitions. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A setting has an invalid value, or `group.id` is missing.
    pub fn offset_manager(&self) -> Result<OffsetManager> {
        let group = GroupConfig::from_properties(&self.properties)?;
        Ok(OffsetManager::start(group, Arc::clone(&self.cluster)))
    }

    /// A consumer that shares the records of these topics with the other members of the share group
    /// `group.id`. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// A setting has an invalid value, or `group.id` is missing.
    pub fn share_consumer(
        &self,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<ShareConsumer> {
        let (config, _) = ConsumerConfig::from_properties(&self.properties)?;
        let share = ShareConfig::from_properties(&self.properties)?;
        let topics = topics.into_iter().map(Into::into).collect();
        // A broker serves the requests of a connection in order, so members that shared one would wait for each other.
        let cluster = self.cluster.another(self.cluster.config().clone());
        Ok(ShareConsumer::start(share, config, cluster, topics))
    }
}
