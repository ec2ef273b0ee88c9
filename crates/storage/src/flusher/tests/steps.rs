//! The group commit with threads that run step by step, in an order that a seed decides.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::TryIter;
use std::task::Wake;
use std::time::Duration;

use kalda_env::seeded::{Replay, Seeds};
use kalda_env::{Job, ManualClock, Pass, Rng as _, SeededRng, Worker};

use super::*;

/// Threads that run only when the test says so. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Steps(Arc<Mutex<Vec<Arc<Step>>>>);

/// One thread.
struct Step {
    /// `None` while it runs, and after its last pass.
    pass: Mutex<Option<Pass>>,
    next: Mutex<Next>,
    is_woken: AtomicBool,
}

impl Steps {
    pub(super) fn flusher(&self, disk: &FaultDisk) -> Flusher {
        self.flusher_with(disk, &Arc::new(ManualClock::at(0)), |error| panic!("{error}"))
    }

    fn flusher_with(
        &self,
        disk: &FaultDisk,
        clock: &Arc<ManualClock>,
        on_error: impl Fn(&StorageError) + Send + Sync + 'static,
    ) -> Flusher {
        let (threads, clock) = (Arc::new(self.clone()), Arc::clone(clock));
        Flusher::start(Arc::new(disk.clone()), "/".as_ref(), threads, clock, on_error).unwrap()
    }

    /// The threads that can continue. `After` may be over at any time.
    fn ready(&self) -> Vec<Arc<Step>> {
        let all = self.0.lock().unwrap();
        all.iter().filter(|step| step.is_ready()).map(Arc::clone).collect()
    }

    /// Lets one thread continue, if one can.
    pub(crate) fn run_one(&self, rng: &SeededRng) {
        let ready = self.ready();
        ready.get(rng.index(ready.len().max(1))).map(|step| step.run());
    }

    /// Runs the threads until all wait. Each timer ends once.
    pub(crate) fn run_all(&self) {
        let mut ready = self.ready();
        while !ready.is_empty() {
            for step in &ready {
                step.run();
            }
            ready = self.ready();
            let is_due = |step: &Arc<Step>| *step.next.lock().unwrap() == Next::Now;
            ready.retain(|step| is_due(step) || step.is_woken.load(Ordering::Relaxed));
        }
    }

    /// The number of threads that have begun a sync.
    fn syncing(&self) -> usize {
        let all = self.0.lock().unwrap();
        all.iter().filter(|step| *step.next.lock().unwrap() == Next::Now).count()
    }

    /// The thread that has set this timer.
    fn timer(&self, time: Duration) -> Option<Arc<Step>> {
        self.ready().into_iter().find(|step| *step.next.lock().unwrap() == Next::After(time))
    }

    /// Lets all threads begin what they can begin.
    fn begin_all(&self) {
        loop {
            let ready = self.ready();
            let begins = |step: &&Arc<Step>| {
                step.is_woken.load(Ordering::Relaxed) && *step.next.lock().unwrap() != Next::Now
            };
            let Some(step) = ready.iter().find(begins) else { return };
            step.run();
        }
    }
}

impl Step {
    fn is_ready(&self) -> bool {
        match *self.next.lock().unwrap() {
            Next::Now | Next::After(_) => true,
            Next::WhenWoken => self.is_woken.load(Ordering::Relaxed),
            Next::Never => false,
        }
    }

    fn run(&self) -> Next {
        self.is_woken.store(false, Ordering::Relaxed);
        let Some(mut pass) = self.pass.lock().unwrap().take() else { return Next::Never };
        let next = pass();
        *self.next.lock().unwrap() = next;
        if next != Next::Never {
            *self.pass.lock().unwrap() = Some(pass);
        }
        next
    }
}

impl fmt::Debug for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Steps")
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Step")
    }
}

impl Threads for Steps {
    fn run(&self, _name: &str, _job: Job) -> io::Result<Box<dyn Worker>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn repeat(&self, _name: &str, pass: Pass) -> io::Result<Box<dyn Worker>> {
        let step = Arc::new(Step {
            pass: Mutex::new(Some(pass)),
            next: Mutex::new(Next::WhenWoken),
            is_woken: AtomicBool::new(true),
        });
        self.0.lock().unwrap().push(Arc::clone(&step));
        Ok(Box::new(StepWorker(step)))
    }

    fn parallelism(&self) -> usize {
        2
    }
}

#[derive(Debug)]
struct StepWorker(Arc<Step>);

impl Wake for Step {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
    }
}

impl Worker for StepWorker {
    fn waker(&self) -> Waker {
        Arc::clone(&self.0).into()
    }

    fn is_finished(&self) -> bool {
        self.0.pass.lock().unwrap().is_none()
    }

    fn join(self: Box<Self>) -> Ended {
        while self.0.run() != Next::Never {}
        Ended::Done
    }
}

#[test]
fn logs_are_synced_at_once_and_each_by_one_thread() {
    let disk = FaultDisk::default();
    let steps = Steps::default();
    let flusher = steps.flusher(&disk);
    let partitions: Vec<_> = (0..4).map(|index| partition(&disk, &format!("t-{index}"))).collect();
    let append_to_all = || {
        for (one, _) in &partitions {
            append(&flusher, one);
        }
    };
    append_to_all();
    steps.begin_all();
    assert_eq!(steps.syncing(), 4, "threads are started while logs wait");
    append_to_all();
    steps.begin_all();
    assert_eq!(steps.syncing(), 4);
    for (notified, end) in [(1, Offset(1)), (2, Offset(2))] {
        // The last one ends first.
        for step in steps.ready().iter().rev() {
            step.run();
        }
        let reported = partitions.iter().filter(|(_, news)| news.try_recv() == Ok(Ok(end)));
        assert_eq!(reported.count(), 4, "sync {notified}");
    }
}

#[test]
fn one_busy_log_needs_one_thread() {
    let disk = FaultDisk::default();
    let steps = Steps::default();
    let flusher = steps.flusher(&disk);
    let (one, notified) = partition(&disk, "one-0");
    for _ in 0..100 {
        append(&flusher, &one);
        steps.ready().first().unwrap().run();
    }
    assert!(notified.try_iter().count() > 40);
    assert_eq!(steps.0.lock().unwrap().len(), 1);
    drop(flusher);
}

#[test]
fn the_pause_after_a_round_gathers_appends_and_delays_no_other_sync() {
    for is_stopped in [false, true] {
        let (disk, steps, clock) =
            (FaultDisk::default(), Steps::default(), Arc::new(ManualClock::at(0)));
        let flusher = steps.flusher_with(&disk, &clock, |error| panic!("{error}"));
        let busy: Vec<_> = (0..8).map(|index| partition(&disk, &format!("t-{index}"))).collect();
        let others: Vec<_> = (0..8).map(|index| partition(&disk, &format!("u-{index}"))).collect();
        let append_to_all =
            || busy.iter().for_each(|(it, _)| _ = append_on(Route::Round, &flusher, it));
        let flushed =
            || Vec::from_iter(busy.iter().map(|(it, _)| it.log.lock().unwrap().flushed_offset().0));
        append_to_all();
        steps.begin_all();
        append_to_all();
        clock.advance(10);
        steps.run_all();
        assert_eq!(flushed(), [1; 8], "the second round has not begun");

        // These syncs could hang, so another thread must end the pause.
        clock.advance(1);
        for (index, (other, _)) in others.iter().enumerate() {
            append(&flusher, other);
            steps.begin_all();
            assert_eq!(steps.syncing(), index + 1);
        }
        let timer = steps.timer(Duration::from_millis(4)).expect("a thread waits for the end");
        append_to_all();
        if is_stopped {
            flusher.finish();
        } else {
            clock.advance(4);
            timer.run();
            steps.begin_all();
            assert_eq!(steps.syncing(), 16);
            steps.run_all();
        }
        assert_eq!(flushed(), [3; 8]);
    }
}

/// A log and what the flusher has reported about it.
struct Known {
    partition: Arc<Partition>,
    notified: Receiver<Result<Offset, String>>,
    appended: Offset,
    durable: Offset,
    has_failed: bool,
}

impl Known {
    fn update(&mut self) {
        let news: TryIter<'_, _> = self.notified.try_iter();
        for report in news {
            match report {
                Ok(offset) => self.durable = offset,
                Err(_) => self.has_failed = true,
            }
        }
    }
}

/// Random appends, syncs that end in any order, a full disk, an error of the disk, and a power cut.
#[test]
fn what_is_reported_as_durable_survives_a_power_cut() {
    let mut ends: BTreeMap<&str, u32> = BTreeMap::new();
    for seed in Seeds::from_env(60).range {
        let _replay = Replay { seed, command: "cargo test -p kalda-storage power_cut" };
        let end = run_seed(&SeededRng::new(seed), seed);
        *ends.entry(end).or_default() += 1;
    }
    println!("{ends:?}");
}

fn run_seed(rng: &SeededRng, seed: u64) -> &'static str {
    let (disk, steps) = (FaultDisk::default(), Steps::default());
    let errors = Arc::new(Mutex::new((0, 0)));
    let counted = Arc::clone(&errors);
    let on_error = move |error: &StorageError| {
        let mut counted = counted.lock().unwrap();
        match error.shortage() {
            Some(_) => counted.0 += 1,
            None => counted.1 += 1,
        }
    };
    let clock = Arc::new(ManualClock::at(0));
    let flusher = steps.flusher_with(&disk, &clock, on_error);
    let count = [1, 2, 5, 20, 100][rng.index(5)];
    let mut logs: Vec<_> = (0..count)
        .map(|index| {
            let (partition, notified) = partition(&disk, &format!("t-{index}"));
            let (appended, durable) = (Offset(0), Offset(0));
            Known { partition, notified, appended, durable, has_failed: false }
        })
        .collect();
    let fails_at = rng.percent(50).then(|| rng.index(600));
    let rounds_percent = [0, 50, 100][rng.index(3)];
    for step in 0..600 {
        clock.advance(1);
        if fails_at == Some(step) {
            disk.set_faults(Faults { sync: Some(rng.below(4) as u32), ..Faults::default() });
        } else if fails_at.is_none() && rng.percent(2) {
            disk.set_faults(Faults { short: Some(rng.below(8) as u32), ..Faults::default() });
        }
        let log = &mut logs[rng.index(count)];
        if rng.percent(40) && !log.has_failed {
            let batch = ValidBatch::own(batch()).unwrap();
            let mut own = log.partition.log.lock().unwrap();
            if let Ok(appended) = own.append_as_leader(batch, LeaderEpoch(0), WallMs(0)) {
                log.appended = Offset(appended.last_offset.0 + 1);
            }
            drop(own);
            let route = if rng.percent(rounds_percent) { Route::Round } else { Route::Direct };
            flusher.mark(Arc::clone(&log.partition) as Arc<dyn Flushable>, route);
        } else if let ready = steps.ready()
            && !ready.is_empty()
        {
            let before = errors.lock().unwrap().1;
            ready[rng.index(ready.len())].run();
            for log in &mut logs {
                let durable = log.durable;
                log.update();
                assert!(before == 0 || log.durable == durable, "nothing counts after an error");
            }
        }
    }
    if rng.percent(50) {
        check_after_cut(&disk, &logs, seed);
        drop(flusher);
        return "power cut";
    }
    drop(flusher);
    logs.iter_mut().for_each(Known::update);
    check_after_cut(&disk, &logs, seed);
    let (short, failed) = *errors.lock().unwrap();
    assert!(failed <= 1, "the first error is reported");
    // An append can be the first to see the error of the disk.
    let has_failed = failed > 0 || logs.iter().any(|log| log.has_failed);
    if !has_failed && short == 0 {
        assert!(logs.iter().all(|log| log.durable >= log.appended), "the stop syncs all");
        return "stop";
    }
    if has_failed { "stop after a disk error" } else { "stop after a shortage" }
}

fn check_after_cut(disk: &FaultDisk, logs: &[Known], seed: u64) {
    for cut in [Cut::Forget, Cut::TearBlocks(seed)] {
        let after: Arc<dyn Disk> = Arc::new(disk.after(cut));
        for (index, known) in logs.iter().enumerate().filter(|(_, known)| known.durable.0 > 0) {
            let options = OpenOptions {
                clean_shutdown: false,
                recovery_point: Offset(0),
                log_start: Offset(0),
                now_ms: WallMs(0),
                is_synced: false,
            };
            let dir = format!("/data/t-{index}");
            let (log, _) =
                crate::Log::open(&after, Path::new(&dir), Arc::new(LogConfig::default()), options)
                    .unwrap();
            assert!(log.log_end_offset() >= known.durable, "{dir}: {cut:?}");
        }
    }
}
