//! The clients that work during a round. Some are killed and restarted, others must continue
//! without an error.

use kalda_client::admin::NewTopic;
use kalda_env::{Rng, SeededRng};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::cluster::appender::{self, Appender};
use crate::cluster::watcher::Watcher;
use crate::cluster::{ROUND_MAX, client_of};
use crate::transactions::copier::{self, Copier};
use crate::transactions::member::Member;
use crate::transactions::mover::{self, Mover};

/// The phase of a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Running,
    /// The clients in `Kills` are killed.
    Dying,
    /// All faults are repaired. Clients complete their current work.
    Over,
}

/// All clients.
pub(crate) struct Workers {
    pub(crate) movers: [Mover; 2],
    pub(crate) copier: Copier,
    pub(crate) member: Member,
    pub(crate) appenders: [Appender; 2],
    /// One reads the appenders' records before they are stable, and one the committed numbers.
    pub(crate) watchers: [Watcher; 2],
}

/// The clients that are killed in a round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kills {
    movers: [bool; 2],
    copier: bool,
    member: bool,
    appender: bool,
}

impl Kills {
    pub(crate) fn draw(numbers: &SeededRng) -> Self {
        let dies = || numbers.below(3) == 0;
        Self { movers: [dies(), dies()], copier: dies(), member: dies(), appender: dies() }
    }
}

/// Works until the round ends or the client is killed. Returns whether the client is alive.
async fn work(
    mut phase: watch::Receiver<Phase>,
    is_killed: bool,
    steps: impl AsyncFnOnce(watch::Receiver<Phase>),
) -> bool {
    let watched = phase.clone();
    tokio::select! {
        biased;
        _ = phase.wait_for(|phase| *phase != Phase::Running), if is_killed => false,
        () = steps(watched) => true,
    }
}

fn is_over(phase: &watch::Receiver<Phase>) -> bool {
    *phase.borrow() == Phase::Over
}

impl Workers {
    pub(crate) fn new(numbers: &SeededRng) -> Self {
        Self {
            movers: [Mover::new("one", numbers.next()), Mover::new("two", numbers.next())],
            copier: Copier::new(numbers.next()),
            member: Member::default(),
            appenders: [
                Appender::new("killed", numbers.next()),
                Appender::new("lasting", numbers.next()),
            ],
            watchers: [
                Watcher::new(appender::TOPIC, "read_uncommitted"),
                Watcher::new(mover::TOPIC, "read_committed"),
            ],
        }
    }

    /// Creates the topics, including those of the coordinators.
    pub(crate) async fn set_up(&mut self, bootstrap: &str) {
        let admin = client_of(bootstrap, &[]).admin();
        for name in [mover::TOPIC, copier::TOPIC, appender::TOPIC] {
            let partitions = Some(mover::PARTITIONS);
            let topic = NewTopic { name: name.to_owned(), partitions, ..NewTopic::default() };
            admin.create_topic(&topic, false).await.unwrap();
        }
        self.restart(bootstrap).await;
        while self.member.commits == 0 {
            self.movers[0].transaction().await;
            self.member.step().await;
        }
    }

    pub(crate) async fn restart(&mut self, bootstrap: &str) {
        let client = |settings: &[(&str, &str)]| client_of(bootstrap, settings);
        for mover in &mut self.movers {
            mover.restart(client).await;
        }
        self.copier.restart(client).await;
        self.member.restart(client);
        self.appenders.iter_mut().for_each(|one| one.restart(client));
        self.watchers.iter_mut().for_each(|one| one.restart(client));
    }

    /// Runs all clients for one round.
    pub(crate) async fn round(&mut self, phase: &watch::Receiver<Phase>, kills: Kills) {
        let [one, two] = &mut self.movers;
        let [killed, lasting] = &mut self.appenders;
        let [lines, numbers] = &mut self.watchers;
        let all = async {
            tokio::join!(
                move_on(one, phase, kills.movers[0]),
                move_on(two, phase, kills.movers[1]),
                copy_on(&mut self.copier, phase, kills.copier),
                read_on(&mut self.member, phase, kills.member),
                append_on(killed, phase, kills.appender),
                append_on(lasting, phase, false),
                watch_on(lines, phase),
                watch_on(numbers, phase),
            )
        };
        timeout(ROUND_MAX, all).await.expect("they go on when all is healed");
    }
}

async fn move_on(mover: &mut Mover, phase: &watch::Receiver<Phase>, is_killed: bool) {
    let alive = work(phase.clone(), is_killed, async |phase| {
        while !is_over(&phase) {
            mover.transaction().await;
        }
    });
    if !alive.await {
        mover.producer = None;
    }
}

async fn copy_on(copier: &mut Copier, phase: &watch::Receiver<Phase>, is_killed: bool) {
    let alive = work(phase.clone(), is_killed, async |phase| {
        while !is_over(&phase) {
            copier.transaction().await;
        }
    });
    if !alive.await {
        copier.process = None;
    }
}

async fn read_on(member: &mut Member, phase: &watch::Receiver<Phase>, is_killed: bool) {
    let alive = work(phase.clone(), is_killed, async |phase| {
        while !is_over(&phase) {
            member.step().await;
        }
    });
    if !alive.await {
        member.consumer = None;
    }
}

async fn append_on(appender: &mut Appender, phase: &watch::Receiver<Phase>, is_killed: bool) {
    let alive = work(phase.clone(), is_killed, async |phase| {
        while !is_over(&phase) {
            appender.step().await;
        }
        appender.settle(0).await;
    });
    if !alive.await {
        appender.producer = None;
    }
}

async fn watch_on(watcher: &mut Watcher, phase: &watch::Receiver<Phase>) {
    while !is_over(phase) {
        watcher.step().await;
    }
}
