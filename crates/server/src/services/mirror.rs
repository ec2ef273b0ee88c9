//! Runs this broker's part of the mirror while the settings `mirror.*` name a source.
//!
//! It runs on a thread of its own, as a client with the login of the brokers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kalda_client::{Admin, BrokerId, Environment, TopicPartition};
use kalda_metadata::ConfigResource;
use kalda_moves::Error;
use kalda_moves::locations::Use;
use kalda_moves::mirror::{self, Event, Host, Importing, Led, MirrorPlan, MirrorReport};
use kalda_protocol::messages::write_txn_markers::ImportPartition;
use parking_lot::Mutex;

use super::duty::{self, client, on_thread};
use crate::node::{Node, locations};
use crate::requests::broker::Broker;
use crate::requests::handlers::import::{OwnMirror, import};
use crate::requests::jobs::brokers_before;

/// How long a broker waits after it could not begin, for example without the file of the login.
const PAUSE: Duration = Duration::from_secs(2);

/// A broker as its mirror sees it.
struct MirrorHost(Arc<Broker>);

/// Follows the settings until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let reset = || *broker.mirror.lock() = MirrorReport::default();
    duty::follow(&broker.node, plan, reset, async |plan| follow(&broker, plan).await).await;
}

async fn follow(broker: &Arc<Broker>, plan: &MirrorPlan) {
    let uses = Use::of_mirror(|name| plan.locations().into_iter().find(|it| it.0 == name)?.1);
    loop {
        let (host, own) = (Arc::new(MirrorHost(Arc::clone(broker))) as Arc<dyn Host>, plan.clone());
        let work = async move || mirror::run(&host, &own).await;
        let ended = match locations::check(&broker.node, &uses) {
            Err(refusal) => Err(refusal),
            Ok(()) => on_thread(&broker.node, "kalda-mirror", work).await,
        };
        if let Err(error) = ended {
            let report = MirrorReport::failed(plan, &error);
            if std::mem::replace(&mut *broker.mirror.lock(), report.clone()) != report {
                tracing::warn!("mirror: {error}");
                broker.node.announce();
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub(crate) fn plan(node: &Node) -> Option<MirrorPlan> {
    MirrorPlan::of(node.image().configs.of(&ConfigResource::broker_default())?)
}

impl Host for MirrorHost {
    fn id(&self) -> BrokerId {
        self.0.node.id
    }

    fn client(&self) -> Result<Admin, Error> {
        Ok(client(&self.0, "kalda-mirror")?.admin())
    }

    fn environment(&self) -> Environment {
        self.0.node.client_environment()
    }

    fn import(&self, imports: Vec<ImportPartition>) -> Importing {
        let broker = Arc::clone(&self.0);
        Box::pin(async move { import(&broker, &OwnMirror, &imports).await })
    }

    /// A broker that merely does not respond keeps this duty: two that copy the offsets of groups could move them back.
    fn has_duty(&self) -> bool {
        brokers_before(&self.0.node).is_empty()
    }

    fn led(&self) -> Vec<Led> {
        let (image, mut led) = (self.0.node.image(), Vec::new());
        for topic in image.topics.iter() {
            let settings = image.configs.of(&ConfigResource::topic(&topic.name));
            let Some(origin) = settings.and_then(|it| mirror::followed_origin(it)) else {
                continue;
            };
            let own = topic.partitions.iter().filter(|(_, it)| it.leader == self.0.node.id);
            led.extend(own.map(|(index, _)| Led {
                name: TopicPartition::new(&*topic.name, *index),
                topic_id: topic.id,
                origin: origin.to_owned(),
            }));
        }
        led
    }

    fn setting(&self, topic: &str, name: &str) -> Option<String> {
        self.0.node.image().configs.value(&ConfigResource::topic(topic), name).map(str::to_owned)
    }

    fn report(&self) -> &Mutex<MirrorReport> {
        &self.0.mirror
    }

    fn announce(&self) {
        self.0.node.announce();
    }

    fn retries(&self) -> u64 {
        self.0.mirror_retries.load(Ordering::Relaxed)
    }

    fn until<'a>(&'a self, is_due: &'a (dyn Fn() -> bool + Sync)) -> Event<'a> {
        Box::pin(async move {
            let mut events = self.0.node.events();
            while !is_due() {
                events.changed().await;
            }
        })
    }

    fn warn(&self, text: &str) {
        tracing::warn!("mirror: {text}");
    }
}
