//! Gives a topic each pair of features that the table of conflicts allows, and compares its records.
//! The controller's tests have the pairs that are refused.

use kalda_bucket::{Buckets as _, Location, SystemBuckets};
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource};
use kalda_extensions::conflicts::{Feature, Verdict, verdict};
use kalda_extensions::tables::Name;
use kalda_iceberg::{Row, Warehouse};
use kalda_moves::erase::{self, ErasureReport, Wanted};
use kalda_moves::mirror::{self, Clusters, MirrorPlan, StartOptions};
use kalda_moves::shrink::{Shrink, ShrinkOptions};
use tempfile::TempDir;

use super::*;

/// The topic `t`, and what its readers must find.
struct Scene {
    /// The cluster that producers write to, and then that of its mirror.
    clusters: Vec<Cluster>,
    stores: Vec<TempDir>,
    words: Vec<String>,
    erasure: Option<ErasureReport>,
    has_view: bool,
}

impl Scene {
    async fn new() -> Self {
        let mut scene = Self {
            clusters: Vec::new(),
            stores: Vec::new(),
            words: Vec::new(),
            erasure: None,
            has_view: false,
        };
        scene.add_cluster().await;
        scene
            .last()
            .create("t", 2, &[("retention.ms", "-1"), ("internal.segment.bytes", "200")])
            .await;
        scene
    }

    async fn add_cluster(&mut self) {
        let store = tempfile::tempdir().unwrap();
        let url = format!("file://{}", store.path().display());
        let settings = [
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.storage.url", &url),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
            ("remote.log.manager.task.interval.ms", "20"),
            ("diskless.append.commit.interval.ms", "1"),
            ("log.retention.check.interval.ms", "20"),
            ("log.initial.task.delay.ms", "0"),
            ("log.cleaner.backoff.ms", "20"),
            ("iceberg.store.url", &url),
        ];
        self.clusters.push(Cluster::start(&settings).await);
        self.stores.push(store);
    }

    fn last(&self) -> &Cluster {
        self.clusters.last().unwrap()
    }

    /// Each record has its own key, so compaction must keep all.
    async fn write(&mut self, prefix: &str) {
        let words = Vec::from_iter((0..4).map(|number| format!("{prefix}{number}")));
        write(&self.clusters[0].producer(), "t", &words.join(" ")).await;
        self.words.extend(words);
        self.await_mirror().await;
    }

    async fn await_mirror(&self) {
        let end = self.clusters[0].offset("t", OffsetSpec::Latest).await;
        crate::mirrors::reaches(self.last(), "t", end).await;
    }

    async fn await_table(&self, cluster: usize) {
        let url = format!("file://{}", self.stores[cluster].path().display());
        let bucket = SystemBuckets.open(&Location::parse(&url, []).unwrap()).unwrap();
        let (warehouse, name) =
            (Warehouse::new(bucket, &url, None, Default::default()), Name::parse("t").unwrap());
        let reading = async {
            loop {
                let mut rows = Vec::new();
                let add = |row: Row<'_>| {
                    rows.push((row.place, String::from_utf8(row.key.unwrap().to_vec()).unwrap()))
                };
                // The writer may have replaced the version in the meantime.
                if warehouse.rows(&name, add).await.is_ok() && rows.iter().any(|it| it.1 == "c3") {
                    rows.sort();
                    return Vec::from_iter(rows.into_iter().map(|it| it.1));
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        assert_eq!(
            tokio::time::timeout(Duration::from_secs(60), reading).await.unwrap(),
            self.words
        );
    }

    async fn set(&self, settings: &[(&str, &str)]) {
        let change = |(name, value): &(&str, &str)| ConfigChange {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            op: AlterOp::Set,
        };
        let changes = Vec::from_iter(settings.iter().map(change));
        self.last().admin.alter_configs(&ConfigResource::topic("t"), &changes).await.unwrap();
    }

    async fn prepare_shrink(&self) -> Shrink {
        let options = ShrinkOptions { allows_producers: true, ..crate::shrinks::options(1) };
        Shrink::prepare(&self.last().admin, options).await.unwrap()
    }

    async fn give(&mut self, feature: Feature) {
        match feature {
            Feature::Compaction => self.set(&[("cleanup.policy", "compact")]).await,
            Feature::Tier => {
                self.set(&[("remote.storage.enable", "true"), ("local.retention.bytes", "1")]).await
            }
            Feature::Diskless => self.set(&[("diskless.enable", "true")]).await,
            Feature::View => unreachable!("the tests of the tables have the one pair of a view"),
            Feature::Table => {
                self.set(&[("iceberg.mode", "bytes"), ("iceberg.commit.ms", "100")]).await
            }
            Feature::Source => {
                self.last().create("v", 2, &[("view.source", "t")]).await;
                self.has_view = true;
            }
            Feature::Erasure => {
                let (key, admin) = (self.words.remove(1), &self.last().admin);
                let wanted = Wanted::Key(key.as_bytes(), None);
                let order = erase::prepare(admin, "t", wanted, &kalda_env::OsRng).await.unwrap();
                self.erasure =
                    Some(ErasureReport::new("t", erase::place(admin, "t", &order).await.unwrap()));
            }
            Feature::Shrink => drop(self.prepare_shrink().await.run(&drop).await.unwrap()),
            Feature::Mirror => {
                self.add_cluster().await;
                let [source, target] = &self.clusters[..] else { unreachable!() };
                let plan = MirrorPlan {
                    servers: source.broker.bootstrap_servers(),
                    exclude: Some("v".to_owned()),
                    ..MirrorPlan::default()
                };
                let clusters = Clusters { source: &source.admin, target: &target.admin };
                mirror::start(clusters, StartOptions { plan, is_dry_run: false }, &drop)
                    .await
                    .unwrap();
                self.await_mirror().await;
                // A mirror copies no view. The manual has this step.
                if self.has_view {
                    self.last().create("v", 2, &[("view.source", "t")]).await;
                }
            }
        }
    }
}

#[tokio::test]
async fn each_pair_that_works_keeps_the_records() {
    for has in Feature::ALL.into_iter().filter(|it| *it != Feature::View) {
        for gets in
            Feature::ALL.into_iter().filter(|it| *it != has && verdict(has, *it) == Verdict::Works)
        {
            let mut scene = Scene::new().await;
            scene.write("a").await;
            if has == Feature::Shrink {
                // The setting changes while the shrink copies.
                assert_eq!(gets, Feature::Compaction);
                let shrink = scene.prepare_shrink().await;
                tokio::join!(shrink.run(&drop), scene.give(gets)).0.unwrap();
            } else {
                scene.give(has).await;
                scene.write("b").await;
                scene.give(gets).await;
            }
            scene.write("c").await;

            if let Some(mut report) = scene.erasure.take() {
                let ordered_in =
                    if gets == Feature::Mirror { &scene.clusters[0] } else { scene.last() };
                while !report.is_complete() {
                    report.ask_all(&ordered_in.admin).await.unwrap();
                }
            }
            assert_eq!(
                scene.last().values("t").await,
                scene.words.join(" "),
                "{has:?}, then {gets:?}"
            );
            if [has, gets].contains(&Feature::Table) {
                // A mirror copies no table.
                scene
                    .await_table(if gets == Feature::Mirror { 0 } else { scene.stores.len() - 1 })
                    .await;
            }
            if scene.has_view {
                let end = scene.last().offset("t", OffsetSpec::Latest).await;
                crate::mirrors::reaches(scene.last(), "v", end).await;
                assert_eq!(
                    scene.last().values("v").await,
                    scene.words.join(" "),
                    "{has:?}, then {gets:?}"
                );
            }
        }
    }
}
