//! Three voters in this process, with the quorum's core and real log files. Messages take no time, and the logs
//! are not synced.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kalda_env::{Disk, FsDisk, SeededRng};
use kalda_metadata::{Image, MetadataLoader};
use kalda_model::{BrokerId, MonotonicMs, Offset, Uuid, WallMs};
use kalda_protocol::stored::metadata::MetadataRecord;
use kalda_raft::quorum::{
    Correlation, Decision, Effect, Input, Quorum, QuorumSettings, ReplicaKey, RequestId,
    ResponseBody, RoleName, Voter, VoterSet,
};
use kalda_raft::{MetadataLog, Opening, Outcome as Left, decision_batches, decode_batches};
use tempfile::TempDir;

use crate::Outcome;

const IDS: [BrokerId; 3] = [BrokerId(3000), BrokerId(3001), BrokerId(3002)];
const WALL: WallMs = WallMs(0);

struct Node {
    quorum: Quorum,
    log: MetadataLog,
    loader: MetadataLoader,
    /// The loader has the records below this offset.
    applied: Offset,
}

/// The living voters, and the messages between them.
pub(super) struct Voters {
    nodes: BTreeMap<BrokerId, Node>,
    pub(super) leader: BrokerId,
    pub(super) now_ms: MonotonicMs,
    inputs: VecDeque<(BrokerId, Input)>,
    /// Who waits for the response to each request.
    asked: BTreeMap<RequestId, (BrokerId, Correlation)>,
    requests: u64,
    rng: SeededRng,
    _directory: TempDir,
}

impl Voters {
    /// Starts the voters and elects a leader.
    pub(super) fn start() -> Outcome<Self> {
        let directory = tempfile::tempdir()?;
        let (disk, home) = (Arc::new(FsDisk) as Arc<dyn Disk>, directory.path().to_owned());
        let mut voters = Self {
            nodes: BTreeMap::new(),
            leader: IDS[0],
            now_ms: MonotonicMs(0),
            inputs: VecDeque::new(),
            asked: BTreeMap::new(),
            requests: 0,
            rng: SeededRng::new(1),
            _directory: directory,
        };
        let voter = |id| Voter {
            key: ReplicaKey { id, directory: None },
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        };
        for id in IDS {
            let (log, restored) = MetadataLog::open(&Opening {
                disk: &disk,
                log_dir: &home.join(id.to_string()),
                directory_id: Uuid(id.0 as u128),
                node: id,
                clean_shutdown: true,
                recovery_point: Offset::ZERO,
                now_ms: WALL,
                static_voters: VoterSet::new(IDS.map(voter)),
            })?;
            let (quorum, effects) =
                Quorum::new(restored, QuorumSettings::default(), voters.now_ms, &voters.rng);
            let node =
                Node { quorum, log, loader: MetadataLoader::default(), applied: Offset::ZERO };
            voters.nodes.insert(id, node);
            voters.perform(id, effects)?;
        }
        voters.elect()?;
        Ok(voters)
    }

    /// The metadata on the leader.
    pub(super) fn image(&self) -> &Image {
        self.nodes[&self.leader].loader.image()
    }

    pub(super) fn end_offset(&self) -> Offset {
        self.nodes[&self.leader].quorum.log().end_offset()
    }

    /// What the leader does with a decision: it encodes, appends and replays the records. Returns their bytes.
    pub(super) fn append(&mut self, records: &[MetadataRecord]) -> Outcome<usize> {
        let (level, expected_end) = (self.image().metadata_version(), self.end_offset());
        let node = self.nodes.get_mut(&self.leader).ok_or("the leader is dead")?;
        let epoch = node.quorum.epoch();
        let batches = decision_batches(records, level, expected_end, epoch, WALL)?;
        let bytes = batches.iter().map(|(_, bytes)| bytes.len()).sum();
        let decision = Decision { epoch, expected_end, batches };
        let (end, effects) = node.quorum.append(decision, self.now_ms, &self.rng)?;
        node.loader.replay(records, end, epoch)?;
        node.applied = end;
        self.perform(self.leader, effects)?;
        Ok(bytes)
    }

    /// Delivers messages until the leader's log is committed.
    pub(super) fn commit(&mut self) -> Outcome<()> {
        self.run_until(|it| it.nodes[&it.leader].quorum.high_watermark() == it.end_offset())
    }

    /// Ends the leader's process, and elects another one.
    pub(super) fn replace_leader(&mut self) -> Outcome<()> {
        self.nodes.remove(&self.leader);
        self.inputs.extend(self.nodes.keys().map(|id| (*id, Input::Gone(self.leader))));
        self.elect()
    }

    fn elect(&mut self) -> Outcome<()> {
        let leader_of = |it: &Self| {
            let found = it.nodes.iter().find(|(_, node)| node.quorum.role() == RoleName::Leader);
            found.map(|(id, _)| *id)
        };
        self.run_until(|it| leader_of(it).is_some())?;
        self.leader = leader_of(self).ok_or("there is no leader")?;
        self.commit()
    }

    /// Time passes only while no message is on its way.
    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Outcome<()> {
        let deadline = self.now_ms + 60_000;
        while self.now_ms < deadline {
            while let Some((id, input)) = self.inputs.pop_front() {
                let Some(node) = self.nodes.get_mut(&id) else { continue };
                let effects = node.quorum.handle(input, self.now_ms, &self.rng);
                self.perform(id, effects)?;
            }
            if is_done(self) {
                return self.nodes.values_mut().try_for_each(Node::catch_up);
            }
            let next = self.nodes.iter().map(|(id, node)| (node.quorum.wake_at(), *id)).min();
            let (at, id) = next.ok_or("all voters are dead")?;
            self.now_ms = self.now_ms.max(at);
            self.inputs.push_back((id, Input::Tick));
        }
        Err("the quorum makes no progress".into())
    }

    fn perform(&mut self, id: BrokerId, effects: Vec<Effect>) -> Outcome<()> {
        let log = &mut self.nodes.get_mut(&id).ok_or("the voter is dead")?.log;
        for effect in effects {
            let input = match log.carry_out(&effect, WALL)? {
                Some(Left::Send { to, correlation, request }) => {
                    self.requests += 1;
                    self.asked.insert(RequestId(self.requests), (id, correlation));
                    (to, Input::Request { id: RequestId(self.requests), request })
                }
                Some(Left::Respond { request, mut response, records }) => {
                    let (to, correlation) =
                        self.asked.remove(&request).ok_or("nobody has asked")?;
                    if let ResponseBody::Fetch(fetch) = &mut response.body {
                        fetch.batches = decode_batches(&records)?;
                    }
                    (to, Input::Response { from: id, correlation, response })
                }
                Some(Left::Appended) => (id, Input::Flushed(log.end())),
                Some(Left::Report(input)) => (id, input),
                Some(Left::Fault(fault)) => return Err(fault.to_string().into()),
                _ => continue,
            };
            self.inputs.push_back(input);
        }
        Ok(())
    }
}

impl Node {
    /// Replays what is committed, as a standby controller does.
    fn catch_up(&mut self) -> Outcome<()> {
        while self.applied < self.quorum.high_watermark() {
            let batches = self.log.read_committed(self.applied, self.quorum.high_watermark())?;
            self.applied = batches.last().ok_or("committed records are missing")?.end_offset;
            for batch in batches {
                self.loader.replay(&batch.records, batch.end_offset, batch.epoch)?;
            }
        }
        Ok(())
    }
}
