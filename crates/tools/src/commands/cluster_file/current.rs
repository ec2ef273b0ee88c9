//! Reads the state of a running cluster. What cannot be read is an error, never an absence.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{
    AclFilter, ConfigSource, QuotaMatch, QuotaPart, Reassignment, ResourceType, TopicDescription,
};
use kalda_client::{Admin, Error, ErrorCode, Node, Result, TopicPartition};
use kalda_extensions::settings::TOPIC_RULE;
use kalda_model::CollectTree as _;
use kalda_protocol::Request;
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use super::rules;
use super::state::{DEFAULT, HIDDEN, PARTITIONS, REPLICAS, Settings, State, Subject};
use crate::failure::{Blame, Failure, Outcome};
use crate::output::complain;

/// The topics or ACLs in one request.
pub(super) const BATCH: usize = 500;
/// `ConfigResource.Type.TOPIC` and `ConfigSource.DYNAMIC_TOPIC_CONFIG` on the wire.
const TOPIC: i8 = 2;
const SET_ON_TOPIC: i8 = 1;

pub(super) struct Current {
    pub(super) admin: Admin,
    pub(super) cluster_id: String,
    pub(super) nodes: Vec<Node>,
    pub(super) state: State,
    pub(super) topics: BTreeMap<String, TopicDescription>,
    pub(super) moving: BTreeMap<TopicPartition, Reassignment>,
    /// Whether the user may list reassignments.
    sees_moves: bool,
    /// Whether the cluster refused to list ACLs because it has no authorizer.
    pub(super) is_open: bool,
}

impl Current {
    /// Reads these sections, with the topics that `is_wanted` selects.
    pub(super) async fn read(
        admin: &Admin,
        sections: &BTreeSet<&'static str>,
        is_wanted: &dyn Fn(&TopicDescription) -> bool,
    ) -> Outcome<Self> {
        let cluster = admin.describe_cluster().await?;
        let mut current = Self {
            admin: admin.clone(),
            cluster_id: cluster.cluster_id.unwrap_or_default(),
            nodes: cluster.nodes,
            state: State::new(),
            topics: BTreeMap::new(),
            moving: BTreeMap::new(),
            sees_moves: true,
            is_open: false,
        };
        for section in sections {
            let read = match *section {
                "brokers" => current.read_brokers().await,
                "topics" => current.read_topics(is_wanted).await,
                "groups" => current.read_listed(ResourceType::Group, Subject::Group).await,
                "client-metrics" => {
                    current.read_listed(ResourceType::ClientMetrics, Subject::ClientMetrics).await
                }
                "users" => current.read_users().await,
                "topic-rules" => current.read_rules().await,
                "quotas" => current.read_quotas().await,
                _ => current.read_acls().await,
            };
            if let Err(error) = read {
                complain!("The section {section} cannot be read from the cluster: {error}");
                return Err(Failure::Reported(Blame::of(&error)));
            }
        }
        Ok(current)
    }

    /// One attempt at a request about many things. For each thing without a result the caller uses
    /// the admin client, which retries and reports errors.
    pub(super) async fn try_batch<R: Request>(&self, request: &R) -> Option<R::Response> {
        let connection = self.admin.connection(self.nodes.first()?.id).await.ok()?;
        connection.call(request).await.ok()
    }

    async fn read_topics(&mut self, is_wanted: &dyn Fn(&TopicDescription) -> bool) -> Result<()> {
        // A moving partition has additional replicas. A move may begin or end between two requests.
        self.read_moves().await?;
        let mut topics = self.admin.describe_all_topics().await?;
        self.read_moves().await?;
        topics.retain(is_wanted);
        for batch in topics.chunks(BATCH) {
            let mut configs = self.try_topic_configs(batch).await;
            for topic in batch {
                let subject = Subject::Topic(topic.name.clone());
                let mut settings = match configs.remove(&topic.name) {
                    Some(settings) => settings,
                    None => self.configs(&subject).await?,
                };
                settings.insert(PARTITIONS.to_owned(), topic.partitions.len().to_string());
                settings.extend(self.factor(topic).map(|it| (REPLICAS.to_owned(), it.to_string())));
                self.state.insert(subject, settings);
            }
        }
        self.topics = topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect_tree();
        Ok(())
    }

    async fn read_moves(&mut self) -> Result<()> {
        match self.admin.reassignments().await {
            Ok(moving) => self.moving.extend(moving),
            // A team may manage its topics without rights to the cluster.
            Err(Error::Api { code: ErrorCode::ClusterAuthorizationFailed, .. }) => {
                self.sees_moves = false
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The replicas after all moves, unless the partitions differ.
    fn factor(&self, topic: &TopicDescription) -> Option<usize> {
        let mut counts = topic.partitions.iter().map(|it| {
            match self.moving.get(&TopicPartition::new(topic.name.as_str(), it.index)) {
                Some(moving) => moving.replicas.len().saturating_sub(moving.removing.len()),
                None => it.replicas.len(),
            }
        });
        if !self.sees_moves {
            return counts.min();
        }
        let first = counts.next()?;
        counts.all(|count| count == first).then_some(first)
    }

    async fn try_topic_configs(&self, topics: &[TopicDescription]) -> BTreeMap<String, Settings> {
        let resources = topics.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: topic.name.clone(),
            configuration_keys: None,
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let results = self.try_batch(&request).await.into_iter().flat_map(|it| it.results);
        let found = results.filter(|result| result.error_code == 0).map(|result| {
            let own = result.configs.into_iter().filter(|it| it.config_source == SET_ON_TOPIC);
            (result.resource_name, own.map(|it| (it.name, or_hidden(it.value))).collect_tree())
        });
        found.collect_tree()
    }

    /// What is set on the subject itself.
    async fn configs(&self, subject: &Subject) -> Result<Settings> {
        let Some(resource) = subject.resource() else { return Ok(Settings::new()) };
        let source = match resource.kind {
            ResourceType::Topic => ConfigSource::DynamicTopic,
            ResourceType::Group => ConfigSource::Group,
            ResourceType::ClientMetrics => ConfigSource::ClientMetrics,
            _ if resource.name.is_empty() => ConfigSource::DynamicDefaultBroker,
            _ => ConfigSource::DynamicBroker,
        };
        let all = self.admin.describe_configs(&resource).await?.into_iter();
        Ok(all
            .filter(|it| it.source == source)
            .map(|it| (it.name, or_hidden(it.value)))
            .collect_tree())
    }

    async fn read_configs(&mut self, subjects: Vec<Subject>) -> Result<()> {
        for subject in subjects {
            let mut settings = self.configs(&subject).await?;
            settings.retain(|name, _| !name.starts_with(TOPIC_RULE));
            if !settings.is_empty() {
                self.state.insert(subject, settings);
            }
        }
        Ok(())
    }

    async fn read_brokers(&mut self) -> Result<()> {
        let names = self.nodes.iter().map(|node| node.id.to_string()).chain([DEFAULT.to_owned()]);
        let subjects = names.map(Subject::Broker).collect();
        self.read_configs(subjects).await
    }

    async fn read_rules(&mut self) -> Result<()> {
        let all = self.configs(&Subject::Broker(DEFAULT.to_owned())).await?;
        self.state.extend(all.iter().filter_map(|(name, text)| rules::of_setting(name, text)));
        Ok(())
    }

    async fn read_listed(&mut self, kind: ResourceType, of: fn(String) -> Subject) -> Result<()> {
        let listed = self.admin.list_config_resources(kind).await?;
        self.read_configs(listed.into_iter().map(|resource| of(resource.name)).collect()).await
    }

    async fn read_users(&mut self) -> Result<()> {
        for user in self.admin.describe_scram_credentials(None).await? {
            let all =
                user.credentials.iter().map(|(by, count)| (by.to_string(), count.to_string()));
            self.state.insert(Subject::User(user.name.clone()), all.collect_tree());
        }
        Ok(())
    }

    async fn read_quotas(&mut self) -> Result<()> {
        use QuotaPart::{ClientId, Ip, User};
        for parts in [&[User][..], &[ClientId], &[User, ClientId], &[Ip]] {
            let parts: Vec<_> = parts.iter().map(|part| (*part, QuotaMatch::Any)).collect();
            for (entity, quotas) in self.admin.describe_client_quotas(&parts).await? {
                let all = quotas.into_iter().map(|(key, value)| (key, value.to_string()));
                self.state.insert(Subject::Quota(entity), all.collect_tree());
            }
        }
        Ok(())
    }

    async fn read_acls(&mut self) -> Result<()> {
        match self.admin.describe_acls(&AclFilter::ANY).await {
            Ok(all) => {
                self.state.extend(all.into_iter().map(|it| (Subject::from(it), Settings::new())))
            }
            Err(Error::Api { code: ErrorCode::SecurityDisabled, .. }) => self.is_open = true,
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn or_hidden(value: Option<String>) -> String {
    value.unwrap_or_else(|| HIDDEN.to_owned())
}
