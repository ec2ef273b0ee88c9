//! Reads all that users can see, as a new client, and compares it with the promises.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::ConfigResource;
use kalda_client::{
    Admin, BrokerId, ConsumedRecord, Error, OffsetSpec, Result, Seek, TopicPartition,
};
use kalda_extensions::calls::store::{Finding, Kind, Task};
use tokio::time::timeout;

use super::commands::PATIENCE;
use super::player::{Ended, Player};
use super::promises::{Seen, Settings};
use super::readers::GROUPS;
use super::script::{Step, Trouble};
use super::{Checked, Violation, broken};

/// What a client finds.
#[derive(Default)]
struct Look {
    /// The records under each name, by partition and offset.
    records: BTreeMap<String, Vec<Seen>>,
    /// The start and the end of each partition.
    logs: BTreeMap<String, Vec<(i64, i64)>>,
}

impl Player {
    /// Reads from the node with the number `rack`, or from the leaders if there is none.
    pub(super) async fn check(&self, rack: usize) -> Checked {
        self.insist("a wrong topic or setting", async || self.compare_topics().await).await?;
        let look =
            self.insist("a topic that cannot be read", async || self.look(rack).await).await?;
        self.promises.borrow_mut().compare(&look.records)?;
        self.check_groups(&look).await?;
        self.check_tables(&look.records).await?;
        self.check_followers().await
    }

    /// A reader in trouble gets all records or an error. If it waits for a lost object, a check of the store says so.
    pub(super) async fn read(&self, step: &Step) -> Checked<Ended> {
        let reading = async {
            if let Ok(Ok(look)) = timeout(PATIENCE / 2, self.look(0)).await {
                return self.promises.borrow_mut().compare(&look.records);
            }
            if step.trouble != Some(Trouble::LostObject)
                || !self.world.machines().all(|it| it.is_steady())
            {
                return Ok(());
            }
            let findings = self.run_in_store(Task::Check).await;
            let is_lost =
                |it: &Finding| matches!(it, Finding::Objects { kind: Kind::Lost, count: 1.., .. });
            match findings {
                Ok(findings) if !findings.iter().any(is_lost) => {
                    broken("a lost object is missed", format!("{findings:?}"))
                }
                _ => Ok(()),
            }
        };
        self.troubled(step, reading).await?.map(Ended::Done)
    }

    /// The id of the node with this index.
    pub(super) fn broker(&self, index: usize) -> BrokerId {
        let machines = &self.cluster().machines;
        BrokerId(machines[index % machines.len()].place.number)
    }

    /// `client.rack` beside the node with this number, or beside none.
    pub(super) fn rack(&self, number: usize) -> String {
        number
            .checked_sub(1)
            .map_or_else(|| "far".to_owned(), |index| format!("rack-{}", self.broker(index).0))
    }

    async fn compare_topics(&self) -> Result<()> {
        let (admin, promises) = (self.admin(), self.promises.borrow().clone());
        let partitions =
            |name: String| (name.clone(), promises.of(&name).expect("it is listed").partitions);
        let (promised, found) = (
            BTreeMap::from_iter(promises.names().into_iter().map(partitions)),
            topics(&admin).await?,
        );
        if found != promised {
            return Err(Error::Application(format!("the topics are {found:?}, not {promised:?}")));
        }
        for (name, topic) in &promises.topics {
            let found = settings(&admin, name).await?;
            if found != topic.settings {
                return Err(Error::Application(format!(
                    "{name} has {found:?}, not {:?}",
                    topic.settings
                )));
            }
        }
        Ok(())
    }

    async fn look(&self, rack: usize) -> Result<Look> {
        let client = self.client(&[
            ("client.rack", &self.rack(rack)),
            ("fetch.max.wait.ms", "20"),
            ("auto.offset.reset", "earliest"),
        ]);
        let (admin, names) = (client.admin(), self.promises.borrow().names());
        let count = |name: &String| self.promises.borrow_mut().topic(name).partitions;
        let all = Vec::from_iter(
            names
                .iter()
                .flat_map(|name| (0..count(name)).map(|it| TopicPartition::new(&**name, it))),
        );
        // The high watermarks, so that the reader waits for the markers of transactions.
        let (starts, ends) = tokio::try_join!(
            offsets(&admin, &all, OffsetSpec::Earliest),
            offsets(&admin, &all, OffsetSpec::Latest)
        )?;
        let (mut consumer, mut look) = (client.consumer()?, Look::default());
        consumer.assign(all.clone());
        for at in &all {
            consumer.seek(at, Seek::Offset(starts[at]))?;
            look.logs.entry(at.topic.to_string()).or_default().push((starts[at], ends[at]));
            look.records.entry(at.topic.to_string()).or_default();
        }
        let begun = tokio::time::Instant::now();
        while let Some(at) =
            all.iter().find(|at| consumer.position(at).is_none_or(|it| it.0 < ends[at]))
        {
            if begun.elapsed() > PATIENCE {
                return Err(Error::Timeout(format!(
                    "{at} stays at {:?} of {}",
                    consumer.position(at),
                    ends[at]
                )));
            }
            for record in consumer.poll(Duration::from_millis(30)).await? {
                look.records
                    .entry(record.partition.topic.to_string())
                    .or_default()
                    .push(seen(&record));
            }
        }
        look.records.values_mut().for_each(|records| records.sort_by_key(|seen| seen.place.0));
        Ok(look)
    }

    /// Offsets that a transaction has committed appear a moment later, so a difference is looked at again.
    async fn check_groups(&self, look: &Look) -> Checked {
        let last: std::cell::RefCell<Option<Violation>> = None.into();
        let attempt = async || {
            let (admin, mut promises) = (self.admin(), self.promises.borrow().clone());
            for group in GROUPS {
                let offsets = admin.list_group_offsets(group).await.map_err(|it| it.to_string())?;
                for (name, records) in &look.records {
                    let own = offsets.iter().filter(|(at, _)| *at.topic == **name);
                    let committed = own.map(|(at, it)| (at.partition, it.offset)).collect();
                    let compared = promises.topic(name).compare_group(
                        (group, name),
                        &committed,
                        (records, &look.logs[name]),
                    );
                    compared.map_err(|it| last.borrow_mut().insert(it).to_string())?;
                }
            }
            Ok::<_, String>(promises)
        };
        let checked = self.insist("groups that cannot be listed", attempt).await;
        *self.promises.borrow_mut() = checked.map_err(|it| last.take().unwrap_or(it))?;
        Ok(())
    }
}

/// The number of partitions of each topic that users have made.
pub(super) async fn topics(admin: &Admin) -> Result<BTreeMap<String, i32>> {
    let all =
        admin.describe_all_topics().await?.into_iter().filter(|it| !it.name.starts_with("__"));
    Ok(all.map(|it| (it.name, it.partitions.len() as i32)).collect())
}

pub(super) async fn settings(admin: &Admin, topic: &str) -> Result<Settings> {
    let all = admin.describe_configs(&ConfigResource::topic(topic)).await?;
    let is = |name: &str, value: &str| {
        all.iter().any(|it| it.name == name && it.value.as_deref() == Some(value))
    };
    Ok(Settings {
        is_compacted: is("cleanup.policy", "compact"),
        is_limited: !is("retention.bytes", "-1"),
        is_tiered: is("remote.storage.enable", "true"),
        is_diskless: is("diskless.enable", "true"),
    })
}

/// -1 stands for no offset.
pub(super) async fn offsets(
    admin: &Admin,
    all: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let listed = admin.list_offsets(&all.iter().map(|at| (at.clone(), spec)).collect()).await?;
    listed.into_iter().map(|(at, it)| Ok((at, it?.offset.map_or(-1, |offset| offset.0)))).collect()
}

pub(super) fn seen(record: &ConsumedRecord) -> Seen {
    let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
    let id = record.headers.first().and_then(|(_, value)| text(value.as_ref()?).parse().ok());
    Seen {
        id: id.unwrap_or(u64::MAX),
        place: (record.partition.partition, record.offset.0),
        key: record.key.as_ref().map(text).unwrap_or_default(),
        value: record.value.as_ref().map(text),
    }
}
