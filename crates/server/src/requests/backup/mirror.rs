//! Runs this broker's part of the mirror while the settings `mirror.*` name a source.
//!
//! It runs on a thread of its own, as a client with the login of the brokers.

use std::sync::Arc;
use std::time::Duration;

use kalda_backup::Error;
use kalda_backup::mirror::{self, Host, Led, Plan, Report};
use kalda_client::{Admin, BrokerId, TopicPartition};
use kalda_metadata::ConfigResource;
use parking_lot::Mutex;

use super::schedule::{client, on_thread};
use crate::node::Node;
use crate::requests::broker::Broker;

/// How long a broker waits after it could not begin, for example without the file of the login.
const PAUSE: Duration = Duration::from_secs(2);

/// Follows the settings until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut published = broker.node.subscribe();
    loop {
        let current = plan(&broker.node);
        *broker.mirror.lock() = Report::default();
        tokio::select! {
            biased;
            () = broker.node.stopping() => return,
            () = published.wait_for(|_| plan(&broker.node) != current) => {}
            () = follow(&broker, current.as_ref()) => {}
        }
    }
}

async fn follow(broker: &Arc<Broker>, plan: Option<&Plan>) {
    let Some(plan) = plan else { return std::future::pending().await };
    loop {
        let (host, own) = (Arc::clone(broker), plan.clone());
        let ended = on_thread("kalda-mirror", async move || mirror::run(&*host, &own).await).await;
        if let Err(error) = ended {
            let report = Report::failed(plan, &error);
            if std::mem::replace(&mut *broker.mirror.lock(), report.clone()) != report {
                broker.warn(&error);
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn plan(node: &Node) -> Option<Plan> {
    Plan::of(node.image().configs.of(&ConfigResource::broker_default())?)
}

impl Host for Broker {
    fn id(&self) -> BrokerId {
        self.node.id
    }

    fn client(&self) -> Result<Admin, Error> {
        Ok(client(self, "kalda-mirror")?.admin())
    }

    fn has_duty(&self) -> bool {
        !self.node.image().brokers.values().any(|it| it.id < self.node.id && !it.fenced)
    }

    fn led(&self) -> Vec<Led> {
        let (image, mut led) = (self.node.image(), Vec::new());
        for topic in image.topics.iter() {
            let settings = image.configs.of(&ConfigResource::topic(&topic.name));
            let Some(origin) = settings.and_then(|it| mirror::followed_origin(it)) else {
                continue;
            };
            let own = topic.partitions.iter().filter(|(_, it)| it.leader == self.node.id);
            led.extend(own.map(|(index, _)| Led {
                name: TopicPartition::new(&*topic.name, *index),
                topic_id: topic.id,
                origin: origin.to_owned(),
            }));
        }
        led
    }

    fn report(&self) -> &Mutex<Report> {
        &self.mirror
    }

    fn warn(&self, text: &str) {
        tracing::warn!("mirror: {text}");
    }
}
