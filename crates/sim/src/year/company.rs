//! What a company does in one week. It does the same in every week, and mostly under new names.
//!
//! It deletes what only a person may delete: topics, queues, users and settings. It abandons consumer groups,
//! transactional ids and producer ids, which the cluster has to expire.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, NewTopic, QuotaPart, ResourceType, ScramChange,
    ScramMechanism,
};
use kalda_client::consumer::Acknowledge;
use kalda_client::{
    Admin, Client, CommittedOffset, Environment, Producer, Record, Result, TopicPartition,
};
use kalda_extensions::state::queue::ORDER_BY_KEY;
use kalda_security::{Acl, AclFilter, Host, Operation, PatternKind, Permission, ResourceKind};
use tokio::task::JoinSet;

use super::past;
use crate::chance::Chance;
use crate::clock::SimClock;
use crate::machine;
use crate::network::{Cuts, SimNet};
use crate::workload::HOST;

/// The topics that stay: one with the default retention, and a compacted one.
const ORDERS: &str = "orders";
const CUSTOMERS: &str = "customers";
const PARTITIONS: i32 = 3;
/// The records that a producer writes to a topic at once.
const RECORDS: usize = 12;
const PROJECT_WEEKS: usize = 2;
const POLL: Duration = Duration::from_millis(200);

pub(super) struct Company {
    pub(super) bootstrap: String,
    /// The number of short jobs in a week.
    pub(super) jobs: usize,
    pub(super) week: usize,
    /// How far the time has jumped.
    pub(super) skipped: Duration,
}

impl Company {
    pub(super) async fn work(&self) -> Result<()> {
        let (admin, project) = (self.client("operator", &[]).admin(), project_of(self.week));
        if self.week == 0 {
            past::add(&admin).await?;
            create_topic(&admin, ORDERS, ("cleanup.policy", "delete")).await?;
            create_topic(&admin, CUSTOMERS, ("cleanup.policy", "compact")).await?;
            alter_queue(&admin, "shipping", AlterOp::Set).await?;
        }
        begin_project(&admin, &project).await?;
        let producer = self.client(&project, &[]).producer()?;
        for topic in [ORDERS, CUSTOMERS, &project] {
            send(&producer, topic).await?;
        }
        producer.close().await?;
        let own = |name: &str| format!("{project}-{name}");
        let mut jobs = JoinSet::new();
        for number in 0..self.jobs {
            jobs.spawn_local(run_job(admin.clone(), own(&format!("job-{number:02}"))));
        }
        tokio::try_join!(
            self.consume("billing".to_owned(), ORDERS, "consumer"),
            self.consume(own("reports"), &project, "classic"),
            self.consume(own("search"), &project, "consumer"),
            self.take_jobs("shipping".to_owned(), ORDERS),
            self.take_jobs(own("queue"), &project),
            self.transact("payments".to_owned()),
            self.transact(own("import")),
        )?;
        for job in jobs.join_all().await {
            job?;
        }
        match self.week.checked_sub(PROJECT_WEEKS) {
            Some(week) => end_project(&admin, &project_of(week)).await,
            None => Ok(()),
        }
    }

    /// Reads the records of this week in a group, and leaves it.
    async fn consume(&self, group: String, topic: &str, protocol: &str) -> Result<()> {
        let settings = [
            ("group.id", &*group),
            ("group.protocol", protocol),
            ("auto.offset.reset", "earliest"),
        ];
        let mut consumer = self.client(&group, &settings).group_consumer([topic.to_owned()])?;
        let mut count = 0;
        while count < RECORDS {
            count += consumer.poll(POLL).await?.len();
        }
        consumer.commit().await?;
        consumer.close().await
    }

    /// Works off the records of this week in a queue. Some of them fail.
    async fn take_jobs(&self, queue: String, topic: &str) -> Result<()> {
        let settings = [("group.id", &*queue), ("share.acknowledgement.mode", "explicit")];
        let mut consumer = self.client(&queue, &settings).share_consumer([topic])?;
        let mut count = 0;
        while count < RECORDS {
            for job in consumer.poll(POLL).await? {
                let fails = job.record.key.as_deref() == Some(b"key-00");
                let verdict = if fails { Acknowledge::Reject } else { Acknowledge::Accept };
                consumer.acknowledge(&job.record, verdict)?;
                count += 1;
            }
            consumer.commit().await?;
        }
        consumer.close().await
    }

    /// Commits one transaction, and aborts another.
    async fn transact(&self, id: String) -> Result<()> {
        let producer = self.client(&id, &[("transactional.id", &id)]).producer()?;
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        send(&producer, CUSTOMERS).await?;
        producer.commit_transaction().await?;
        producer.begin_transaction()?;
        send(&producer, CUSTOMERS).await?;
        producer.abort_transaction().await?;
        producer.close().await
    }

    fn client(&self, name: &str, settings: &[(&str, &str)]) -> Client {
        let skipped_ms = Arc::new(AtomicI64::new(self.skipped.as_millis() as i64));
        let number = name.bytes().fold(0_u64, |sum, byte| sum.rotate_left(7) ^ u64::from(byte));
        let environment = Environment {
            clock: Arc::new(SimClock::default().with_skipped_ms(skipped_ms)),
            rng: Chance::of(self.week as u64, number),
            net: Arc::new(SimNet { here: HOST.to_owned(), cuts: Cuts::default() }),
        };
        let builder = Client::builder(&self.bootstrap)
            .client_id(name)
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.jaas.config", &machine::login("admin"))
            .environment(environment);
        let builder =
            settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value));
        builder.build().expect("the settings hold")
    }
}

/// The name of a project's topic and user, and the prefix of its other names. All have the same length.
fn project_of(week: usize) -> String {
    format!("project-{week:03}")
}

/// Creates a topic, a queue, and a user with a right and a quota.
async fn begin_project(admin: &Admin, project: &str) -> Result<()> {
    create_topic(admin, project, ("retention.ms", "2592000000")).await?;
    alter_queue(admin, &format!("{project}-queue"), AlterOp::Set).await?;
    let (mechanism, password) = (ScramMechanism::Sha256, project.to_owned());
    let credential = ScramChange::Set { mechanism, iterations: 4096, password };
    admin.alter_scram_credentials(project, &[credential]).await?;
    admin.create_acls(&[right_of(project)]).await?;
    set_quota(admin, project, Some(1e6)).await
}

pub(super) fn right_of(project: &str) -> Acl {
    Acl {
        resource: ResourceKind::Topic,
        pattern: PatternKind::Prefixed,
        name: project.into(),
        principal: format!("User:{project}").parse().expect("it is a principal"),
        host: Host::new("*"),
        operation: Operation::All,
        permission: Permission::Allow,
    }
}

async fn end_project(admin: &Admin, project: &str) -> Result<()> {
    let queue = format!("{project}-queue");
    admin.delete_group(&queue).await?;
    alter_queue(admin, &queue, AlterOp::Delete).await?;
    admin.delete_topic(project).await?;
    admin.alter_scram_credentials(project, &[ScramChange::Remove(ScramMechanism::Sha256)]).await?;
    let rights = AclFilter { principal: Some(format!("User:{project}")), ..AclFilter::ANY };
    admin.delete_acls(&[rights]).await?;
    set_quota(admin, project, None).await
}

/// Takes a transactional id, and commits an offset without joining its group.
async fn run_job(admin: Admin, name: String) -> Result<()> {
    let offsets = [(TopicPartition::new(ORDERS, 0), CommittedOffset::at(0))].into();
    admin.alter_group_offsets(&name, &offsets).await?;
    admin.fence_producers(&[name]).await.map(drop)
}

async fn create_topic(admin: &Admin, name: &str, (key, value): (&str, &str)) -> Result<()> {
    let configs = [(key.to_owned(), value.to_owned())].into();
    let topic =
        NewTopic { configs, replication_factor: Some(3), ..NewTopic::new(name, PARTITIONS) };
    admin.create_topic(&topic, false).await
}

async fn alter_queue(admin: &Admin, queue: &str, op: AlterOp) -> Result<()> {
    let group = ConfigResource { kind: ResourceType::Group, name: queue.to_owned() };
    let change = |(name, value): (&str, &str)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        op,
    };
    let settings = [("share.auto.offset.reset", "earliest"), (ORDER_BY_KEY, "true")];
    admin.alter_configs(&group, &settings.map(change)).await
}

async fn set_quota(admin: &Admin, user: &str, rate: Option<f64>) -> Result<()> {
    let entity = [(QuotaPart::User, Some(user.to_owned()))].into();
    admin.alter_client_quotas(&entity, &[("producer_byte_rate".to_owned(), rate)]).await
}

async fn send(producer: &Producer, topic: &str) -> Result<()> {
    let mut deliveries = Vec::new();
    for number in 0..RECORDS {
        let record = Record::to(topic).key(format!("key-{number:02}")).value(vec![b'x'; 100]);
        deliveries.push(producer.send(record).await?);
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}
