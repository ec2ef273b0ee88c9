//! One replica of the partition `t-0`: a broker's part of it, with a simulated disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use bytes::Bytes;
use kalda_env::{Disk, ManualClock};
use kalda_metadata::config::ConfigSources;
use kalda_metadata::{BrokerRegistration, Image, PartitionRegistration};
use kalda_model::{
    BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, MonotonicMs, Offset, PartitionEpoch, TopicId,
    Uuid, WallMs,
};
use kalda_partitions::directory::DirectoryParts;
use kalda_partitions::hosted::{
    AppendRefused, Appending, Copied, FetchedRecords, FollowError, Followed, Hosting, Isolation,
    NextFetch, ParkedFetch, PendingProduce, ProduceWaits, ReadLimits, Reading, Records, TopicRef,
    VerificationGuard, Wanted, Who,
};
use kalda_partitions::leases::Leases;
use kalda_partitions::open_files::OpenFiles;
use kalda_partitions::topic_settings::BrokerWide;
use kalda_partitions::{
    Damages, DataDirectory, HostedPartition, IsrChanges, ProducerBudget, TopicSettings,
};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchBuilder, BatchHeader, BatchIter, BatchOptions, Producer};
use kalda_replication::Acks;
use kalda_storage::fault_disk::FaultDisk;
use kalda_storage::{Log, LogConfig, LogDirectory};

use crate::threads::ManualThreads;

/// The two brokers of the tests.
pub(crate) const ONE: BrokerId = BrokerId(1);
pub(crate) const TWO: BrokerId = BrokerId(2);
const TOPIC: TopicId = Uuid::from_bytes([7; 16]);
pub(crate) const NOW_MS: i64 = 1_000_000;

pub(crate) struct Replica {
    id: BrokerId,
    pub(crate) disk: FaultDisk,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) threads: Arc<ManualThreads>,
    pub(crate) directory: Arc<DataDirectory>,
    pub(crate) damages: Arc<Damages>,
    pub(crate) isr_changes: Arc<IsrChanges>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) producer_budget: Arc<ProducerBudget>,
    pub(crate) hosted: Arc<HostedPartition>,
    /// The reasons for which the log directory went offline.
    pub(crate) offline: Arc<Mutex<Vec<String>>>,
}

/// A Produce request after its append.
pub(crate) struct Produced(Option<Arc<PendingProduce>>);

impl Produced {
    /// Whether its response can be sent.
    pub(crate) fn is_done(&self) -> bool {
        self.0.as_ref().is_none_or(|pending| is_ready(pending.done()))
    }

    /// The errors after the append.
    pub(crate) fn failures(&self) -> Vec<(usize, ErrorCode)> {
        self.0.as_ref().map(|pending| pending.failures()).unwrap_or_default()
    }
}

/// Whether `parked` has ended its wait.
pub(crate) fn is_woken(parked: &ParkedFetch) -> bool {
    is_ready(parked.woken())
}

/// Whether `future` has a result without waiting.
pub(crate) fn is_ready(future: impl Future<Output = ()>) -> bool {
    pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// The registration of the partition on both brokers.
pub(crate) fn led_by(leader: BrokerId, epoch: i32, isr: &[BrokerId]) -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![ONE, TWO],
        directories: vec![DirectoryId::ONE; 2],
        isr: isr.to_vec(),
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader,
        leader_recovery_state: 0,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
    }
}

/// Metadata with both brokers.
pub(crate) fn image() -> Image {
    let broker = |id| BrokerRegistration {
        id,
        incarnation_id: Uuid::from_bytes([1; 16]),
        epoch: BrokerEpoch(5),
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        fenced: false,
        in_controlled_shutdown: false,
        log_dirs: Vec::new(),
        cordoned_log_dirs: None,
    };
    let mut image = Image::default();
    image.brokers = Arc::new([ONE, TWO].map(|id| (id, Arc::new(broker(id)))).into());
    image
}

impl Replica {
    /// A new replica with an empty log.
    pub(crate) fn new(id: BrokerId, registration: &PartitionRegistration) -> Self {
        Self::with_settings(id, registration, &[])
    }

    /// As [`Replica::new`], with settings of the broker.
    pub(crate) fn with_settings(
        id: BrokerId,
        registration: &PartitionRegistration,
        given: &[(&str, &str)],
    ) -> Self {
        let disk = FaultDisk::default();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let (clock, threads) = (Arc::new(ManualClock::at(NOW_MS)), Arc::<ManualThreads>::default());
        let offline = Arc::<Mutex<Vec<String>>>::default();
        let reasons = Arc::clone(&offline);
        let directory = DataDirectory::start(DirectoryParts {
            disk: Arc::clone(&shared),
            threads: Arc::clone(&threads) as _,
            clock: Arc::clone(&clock) as _,
            storage: LogDirectory::open(Arc::clone(&shared), Path::new("/data")).unwrap(),
            journal: kalda_storage::Journal::without_files(kalda_storage::JournalParts {
                disk: Arc::clone(&shared),
                rng: Arc::new(kalda_env::SeededRng::new(0)),
                dir: "/data".into(),
                bytes_max: 1 << 20,
            }),
            id: DirectoryId::ONE,
            clean_epoch: None,
            on_offline: Arc::new(move |_, line| reasons.lock().unwrap().push(line)),
        })
        .unwrap();
        let settings = settings(given);
        let files = OpenFiles::new(shared).of_partition();
        let through = Arc::clone(&files) as Arc<dyn Disk>;
        let (path, config) = (Path::new("/data/t-0"), Arc::clone(&settings.log));
        let (isr_changes, damages) = (Arc::<IsrChanges>::default(), Arc::<Damages>::default());
        let leases = Leases::new(Arc::clone(&clock) as _, 30_000);
        let producer_budget = ProducerBudget::new(usize::MAX);
        let hosting = Hosting {
            topic: "t".into(),
            index: 0,
            topic_id: TOPIC,
            directory: Arc::clone(&directory),
            local: id,
            log: Log::create(&through, path, config, Some(TOPIC), WallMs(NOW_MS)).unwrap(),
            files,
            high_watermark: Offset::ZERO,
            settings,
            isr_changes: Arc::clone(&isr_changes),
            damages: Arc::clone(&damages),
            leases: Arc::clone(&leases),
            producer_budget: Arc::clone(&producer_budget),
            now_ms: MonotonicMs(NOW_MS),
        };
        let hosted = HostedPartition::new(hosting, registration);
        directory.add(&hosted);
        hosted.queue_flush();
        threads.work();
        Self {
            id,
            disk,
            clock,
            threads,
            directory,
            damages,
            isr_changes,
            leases,
            producer_budget,
            hosted,
            offline,
        }
    }

    /// Makes every batch begin a new segment.
    pub(crate) fn set_small_segments(&self) {
        let settings = settings(&[]);
        let log = Arc::new(LogConfig { segment_bytes: 100, ..*settings.log });
        self.hosted.on_settings(Arc::new(TopicSettings { log, ..(*settings).clone() }));
    }

    /// A heartbeat gets the leases that producers have needed so far.
    pub(crate) fn renew_leases(&self) {
        self.leases.grant(&self.leases.request(), 9_000);
    }

    /// Runs the flusher and other background work once.
    pub(crate) fn work(&self) {
        self.threads.work();
    }

    /// Appends a record for a producer.
    pub(crate) fn produce(&self, value: &[u8], acks: Acks) -> Result<Produced, AppendRefused> {
        self.produce_at(WallMs(NOW_MS), value, acks)
    }

    /// As [`Replica::produce`], at another time of the wall clock.
    pub(crate) fn produce_at(
        &self,
        now_ms: WallMs,
        value: &[u8],
        acks: Acks,
    ) -> Result<Produced, AppendRefused> {
        self.append(BatchOptions::default(), value, acks, None, now_ms)
    }

    /// Appends and flushes the first record of a transaction.
    pub(crate) fn begin_transaction(&self, producer: Producer) {
        self.try_transaction(producer, false).unwrap();
        self.work();
    }

    pub(crate) fn try_transaction(
        &self,
        producer: Producer,
        bumps_epoch: bool,
    ) -> Result<(), ErrorCode> {
        let guard = self.hosted.begin_verification(producer.id, producer.epoch, bumps_epoch);
        let options = BatchOptions { producer, is_transactional: true, ..BatchOptions::default() };
        let appended = self.append(options, b"t", Acks::Leader, guard.unwrap(), WallMs(NOW_MS));
        appended.map(drop).map_err(|it| it.error)
    }

    /// Reports a refused batch with one record, as the server does.
    pub(crate) fn refuse(&self, options: BatchOptions, error: ErrorCode) {
        let mut batch = BatchBuilder::new(options);
        batch.append(NOW_MS, None, Some(b"v"), &[]);
        self.hosted.on_refused(BatchHeader::peek(&batch.build().unwrap()).unwrap(), error);
    }

    pub(crate) fn append(
        &self,
        options: BatchOptions,
        value: &[u8],
        acks: Acks,
        guard: Option<VerificationGuard>,
        now_ms: WallMs,
    ) -> Result<Produced, AppendRefused> {
        let mut batch = BatchBuilder::new(options);
        batch.append(NOW_MS, None, Some(value), &[]);
        let waits = ProduceWaits::default();
        let appending =
            Appending { acks, now_ms, is_zstd_allowed: true, waits: &waits, slot: 0, guard };
        self.hosted.append(&batch.build().unwrap(), &appending)?;
        Ok(Produced(waits.into_pending()))
    }

    /// Appends a record and flushes it.
    pub(crate) fn store(&self, value: &[u8]) {
        let produced = self.produce(value, Acks::Leader).unwrap();
        self.renew_leases();
        self.work();
        assert!(produced.is_done() && produced.failures().is_empty());
    }

    /// Reads for a consumer.
    pub(crate) fn consume(&self, offset: i64) -> Result<FetchedRecords, ErrorCode> {
        let who = Who::Consumer { rack: None };
        self.read(&wanted(offset, -1, -1), who, Isolation::ReadUncommitted)
    }

    /// Reads for a consumer that may fetch from a follower.
    pub(crate) fn read_own(&self, offset: i64) -> FetchedRecords {
        let who = Who::Consumer { rack: Some("") };
        self.read(&wanted(offset, -1, -1), who, Isolation::ReadUncommitted).unwrap()
    }

    fn read(
        &self,
        wanted: &Wanted,
        who: Who<'_>,
        isolation: Isolation,
    ) -> Result<FetchedRecords, ErrorCode> {
        let image = image();
        let reading = Reading {
            who,
            isolation,
            image: &image,
            now_ms: MonotonicMs(NOW_MS),
            is_rack_aware: false,
        };
        let limits = ReadLimits {
            max_bytes: 1 << 20,
            at_least_one_batch: true,
            throttled_max_bytes: None,
            is_only_cached: false,
        };
        self.hosted.read(wanted, &reading, limits)
    }

    /// Fetches once from `leader`, and appends the records or truncates the log. Waits for the
    /// flusher first, like a replica fetcher.
    pub(crate) fn copy_from(&self, leader: &Self) -> Result<Followed, FollowError> {
        if self.hosted.next_fetch() == NextFetch::Flushing {
            self.work();
        }
        let NextFetch::Ask(ask) = self.hosted.next_fetch() else { panic!("nothing to fetch") };
        let asked = &ask.position;
        let wanted = wanted(asked.offset.0, asked.last_fetched_epoch.0, ask.log_start.0);
        let who = Who::Replica { id: self.id, epoch: BrokerEpoch(5) };
        let wanted = Wanted { current_leader_epoch: asked.leader_epoch.0, ..wanted };
        let found = leader.read(&wanted, who, Isolation::LogEnd).map_err(|error| {
            self.hosted.on_fetch_refused(asked, error, MonotonicMs(NOW_MS));
            FollowError::Gone(error)
        })?;
        self.hosted.on_copied(&Copied {
            asked,
            diverging: found.diverging,
            high_watermark: found.high_watermark,
            log_start: found.log_start_offset,
            records: &bytes(&found),
            now_ms: WallMs(NOW_MS),
        })
    }

    /// The log start offset, the high watermark and the log end offset.
    pub(crate) fn offsets(&self) -> (i64, i64, i64) {
        let offsets = self.hosted.with_log(|log, partition| {
            (log.log_start_offset().0, partition.high_watermark().0, log.log_end_offset().0)
        });
        offsets.unwrap()
    }
}

fn wanted(offset: i64, last_fetched_epoch: i32, log_start_offset: i64) -> Wanted {
    Wanted {
        topic: TopicRef::Id(TOPIC),
        partition: 0,
        current_leader_epoch: -1,
        fetch_offset: offset,
        last_fetched_epoch,
        log_start_offset,
        max_bytes: 1 << 20,
        watch: None,
    }
}

pub(crate) fn bytes(found: &FetchedRecords) -> Bytes {
    match found.records() {
        Records::Bytes(bytes) => bytes.clone(),
        Records::File { .. } => panic!("few records are in memory"),
    }
}

/// The values of all records in a response.
pub(crate) fn values(found: &FetchedRecords) -> Vec<String> {
    let bytes = bytes(found);
    let batches = BatchIter::new(&bytes).map(|batch| batch.unwrap());
    let mut values = Vec::new();
    for batch in batches {
        for record in batch.records() {
            values.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        }
    }
    values
}

fn settings(given: &[(&str, &str)]) -> Arc<TopicSettings> {
    let image = Image::default();
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let static_config: BTreeMap<String, String> = given.iter().map(owned).collect();
    let sources =
        ConfigSources { dynamic: &image.configs, broker: ONE, static_config: &static_config };
    let wide = BrokerWide {
        producer_id_expiration_ms: 86_400_000,
        lag_time_max_ms: 30_000,
        payload_bytes_max: 1 << 30,
    };
    TopicSettings::resolve(&image, sources, "t", wide)
}
