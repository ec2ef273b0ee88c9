//! Starts a cluster on volumes that are intact, empty, old or mounted late, in any order (decision 55).
//!
//! A healthy cluster must serve every record that a mounted volume has. Any other must have destroyed nothing, and the
//! runbooks of `docs/recovery.md` must make it healthy.

mod case;
mod records;
mod site;

use std::path::Path;
use std::sync::Arc;

use kalda_client::admin::ElectionType;
use kalda_env::Disk;
use kalda_model::Uuid;
use kalda_server::{Rejoin, RejoinMetadata, RejoinPartitions};

use crate::ONE_AT_A_TIME;
use crate::disk::Snapshot;
use crate::trace::Trace;
use case::Fate;
pub use case::{Case, Layout, Outage};
use records::{EARLY, RECENT, Values};
use site::Site;

/// Enough for the nodes that run to elect a leader and serve, before the next one starts.
const START_GAP_MS: u64 = 4_000;
/// The time after that, in which they stamp their directories.
const STAMP_MS: u64 = 1_000;
/// A cluster that is not healthy after this time needs its operator.
const SETTLE_MS: u64 = 15_000;
/// So does one with a node that ends again after this many restarts.
const RESTARTS_MAX: u64 = 3;
/// Brokers report their stamps every 30 seconds. A power cut hides younger copies.
const COPY_AGE_MS: u64 = 32_000;
/// The clocks of a case continue after those of its past.
const PAST_MS: i64 = 600_000;

/// What a case needed to end well.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Ending {
    /// Nothing, except that late volumes were mounted.
    Served,
    /// `kalda leader-election --election-type unclean`.
    Elected,
    /// `kalda storage rejoin`, and perhaps that election.
    Rejoined,
    /// All replicas of some partitions are gone, so these have no leader. The others serve all that a volume has.
    WithoutReplicas,
    /// No volume has metadata, so records can only be imported. They are still on the disks.
    WithoutMetadata,
    /// The cluster is healthy without some records, which no volume has.
    Undetectable,
}

/// The disks of a cluster that has gone down, and older copies of them.
pub struct Past {
    layout: Layout,
    old: Vec<Snapshot>,
    intact: Vec<Snapshot>,
    acknowledged: Values,
}

impl Past {
    /// Runs a new cluster until its outage.
    ///
    /// # Panics
    /// The cluster does not work.
    #[must_use]
    pub fn of(layout: Layout, outage: Outage) -> Self {
        let _one_at_a_time = ONE_AT_A_TIME.lock();
        let mut site = Site::new(layout, 0, Trace::default());
        let nodes = 0..site.machines.len();
        let disks =
            |site: &Site| site.machines.iter().map(|it| it.machine_disk.snapshot()).collect();
        nodes.clone().for_each(|node| site.start(node));
        assert!(site.run_until(SETTLE_MS, Site::is_healthy), "a new cluster starts");
        let before = site.client(SETTLE_MS, async |client| {
            records::create(&client, EARLY).await.unwrap();
            records::write(&client, EARLY, "before").await.unwrap()
        });
        site.run_until(2_000, |_| false);
        let old = disks(&site);
        site.run_until(COPY_AGE_MS, |_| false);
        let after = site.client(SETTLE_MS, async |client| {
            records::create(&client, RECENT).await.unwrap();
            let recent = records::write(&client, RECENT, "after").await.unwrap();
            &recent | &records::write(&client, EARLY, "after").await.unwrap()
        });
        site.run_until(2_000, |_| false);
        nodes.rev().filter(|_| outage == Outage::Stop).for_each(|node| site.stop(node));
        Self { layout, old, intact: disks(&site), acknowledged: &before.unwrap() | &after.unwrap() }
    }

    /// Brings the cluster back.
    ///
    /// # Errors
    /// A rule of the module is broken.
    pub fn play(&self, case: &Case, is_verbose: bool) -> Result<Ending, String> {
        let _one_at_a_time = ONE_AT_A_TIME.lock();
        // With the seed of the past, new volumes would get the ids of the old ones.
        let seed =
            case.to_string().bytes().fold(1, |sum, it| (sum * 31 + u64::from(it)) % 999_983) + 1;
        let site = Site::new(self.layout, seed, Trace::new(is_verbose));
        Comeback { past: self, case, site, held: Values::new(), topics: Values::new() }.play()
    }
}

struct Comeback<'a> {
    past: &'a Past,
    case: &'a Case,
    site: Site,
    /// The acknowledged records on the volumes that were mounted so far.
    held: Values,
    /// The topics in their metadata.
    topics: Values,
}

impl Comeback<'_> {
    fn play(mut self) -> Result<Ending, String> {
        let (past, case) = (self.past, self.case);
        for &node in &case.order {
            self.site.machines[node].set_skew_ms(PAST_MS);
            self.mount(node, Fate::Intact, &past.intact[node]);
            self.mount(node, Fate::Old, &past.old[node]);
        }
        let mut is_healthy = self.start(&case.order)?;
        if !is_healthy && self.has_intact_broker() {
            // Producers do not wait for the operator.
            self.site
                .client(1_000, async |client| records::write(&client, EARLY, "meanwhile").await);
        }
        let mut late = case.order.clone();
        late.retain(|node| case.fates[*node].contains(&Fate::Late));
        if !late.is_empty() {
            for &node in &late {
                self.site.stop(node);
                self.mount(node, Fate::Late, &past.intact[node]);
            }
            is_healthy = self.start(&late)?;
        }
        match is_healthy {
            true if self.held == past.acknowledged => Ok(Ending::Served),
            true => Ok(Ending::Undetectable),
            false if self.topics.is_empty() => Ok(Ending::WithoutMetadata),
            false => self.follow_runbooks(),
        }
    }

    fn mount(&self, node: usize, fate: Fate, from: &Snapshot) {
        let volumes = self.past.layout.volumes().iter().zip(&self.case.fates[node]);
        for (name, _) in volumes.filter(|(_, own)| **own == fate) {
            self.site.machines[node].machine_disk.mount(name, from);
        }
    }

    /// Returns whether the cluster becomes healthy.
    fn start(&mut self, nodes: &[usize]) -> Result<bool, String> {
        self.held.extend(records::on_disks(&self.site, &self.past.acknowledged));
        self.topics.extend(records::in_metadata(&self.site));
        for (count, node) in nodes.iter().enumerate() {
            if count > 0 {
                self.site.run_until(START_GAP_MS, Site::waits_for_others);
                self.site.run_until(STAMP_MS, |_| false);
            }
            self.site.start(*node);
        }
        self.check(self.held.clone())
    }

    /// Returns whether the cluster becomes healthy. Then it must serve `wanted`.
    fn check(&mut self, wanted: Values) -> Result<bool, String> {
        let lives = Vec::from_iter(self.site.machines.iter().map(|it| it.lives()));
        self.site.run_until(SETTLE_MS, |site| {
            let mut restarts = site.machines.iter().zip(&lives).map(|(it, then)| it.lives() - then);
            site.is_healthy() || restarts.any(|count| count > RESTARTS_MAX)
        });
        let is_healthy = self.site.is_healthy();
        lacks("no disk has", &(&self.held - &records::on_disks(&self.site, &self.held)))?;
        lacks("no metadata has", &(&self.topics - &records::in_metadata(&self.site)))?;
        if is_healthy {
            self.expect_served(wanted)?;
        }
        Ok(is_healthy)
    }

    fn expect_served(&mut self, wanted: Values) -> Result<(), String> {
        let unread = self.site.client(SETTLE_MS, async move |client| {
            records::read(&client, &wanted).await.map(|read| &wanted - &read)
        });
        let unread = unread.ok_or("the consumer hangs")?.map_err(|it| it.to_string())?;
        lacks("the cluster does not serve", &unread)
    }

    fn follow_runbooks(&mut self) -> Result<Ending, String> {
        let is_split = !self.site.is_united();
        let is_helpful = |line: &&String| {
            ["kalda storage rejoin", "no controller accepted", "restore __cluster_metadata-0"]
                .iter()
                .any(|words| line.contains(words))
        };
        if let Some(line) = self.site.refusals.iter().find(|line| !is_helpful(line)) {
            return Err(format!("a node names no way out: {line}"));
        }
        if is_split {
            self.rejoin()?;
        }
        self.site.trace.log("the operator asks for unclean elections");
        self.site.client(SETTLE_MS, async |client| {
            client.admin().elect_leaders(ElectionType::Unclean, None).await
        });
        // The others are in stray directories, for `kalda topic import`.
        let mut wanted = self.held.clone();
        wanted.retain(|value| self.topics.iter().any(|topic| value.contains(topic)));
        match self.check(wanted.clone())? {
            true => Ok(if is_split { Ending::Rejoined } else { Ending::Elected }),
            false if self.site.lacks_only_lost_partitions() => {
                self.expect_served(wanted).map(|()| Ending::WithoutReplicas)
            }
            false => Err("the runbooks leave the cluster unhealthy".to_owned()),
        }
    }

    /// "Nodes have different histories".
    fn rejoin(&mut self) -> Result<(), String> {
        self.site.trace.log("the operator gives all nodes the best metadata");
        let nodes = 0..self.site.machines.len();
        self.site.machines.iter().for_each(|it| it.kill(&mut self.site.sim));
        let log_of = |node: usize| {
            self.site.machines[node].machine_disk.files_below("/data/__cluster_metadata-0")
        };
        let rank = |node: &usize| {
            let segments = log_of(*node).into_iter().filter(|(name, _)| name.ends_with(".log"));
            let bytes: usize = segments.map(|(_, bytes)| bytes.len()).sum();
            let fates = &self.case.fates[*node];
            let is_broker = self.site.machines[*node].place.is_broker();
            (fates[0].min(Fate::Late), fates.iter().all(|it| *it >= Fate::Late), is_broker, bytes)
        };
        let best = log_of(nodes.clone().max_by_key(rank).unwrap());
        let partitions = match self.has_intact_broker() {
            true => RejoinPartitions::SetAside,
            false => RejoinPartitions::Keep,
        };
        let copy = Path::new("/copy");
        let rejoin = Rejoin {
            metadata: Some(RejoinMetadata::Copy(copy.into())),
            partitions: Some(partitions),
        };
        for machine in &self.site.machines {
            let _operator = kalda_env::blocking::Context::Worker.enter();
            let disk: Arc<dyn Disk> = Arc::new(machine.machine_disk.of_life(u64::MAX));
            disk.create_dir_all(copy).unwrap();
            for (name, bytes) in &best {
                disk.replace(&copy.join(name.trim_start_matches('/')), bytes).unwrap();
            }
            rejoin.perform(&machine.config(), &disk, Uuid(7)).map_err(|it| it.to_string())?;
        }
        nodes.for_each(|node| self.site.start(node));
        if !self.site.run_until(SETTLE_MS, Site::is_united) {
            return Err(format!("the nodes do not unite: {:?}", self.site.refusals.last()));
        }
        self.site.run_until(1_000, Site::is_healthy);
        Ok(())
    }

    /// Whether one broker has everything, so that the others can copy their partitions from it.
    fn has_intact_broker(&self) -> bool {
        let mut nodes = self.site.machines.iter().zip(&self.case.fates);
        nodes.any(|(machine, fates)| {
            let all = |fate| fates.iter().all(|own| *own == fate);
            machine.place.is_broker() && (all(Fate::Intact) || all(Fate::Late))
        })
    }
}

fn lacks(what: &str, lacking: &Values) -> Result<(), String> {
    if lacking.is_empty() { Ok(()) } else { Err(format!("{what} {lacking:?}")) }
}
