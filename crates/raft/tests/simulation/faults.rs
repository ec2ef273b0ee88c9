//! The faults of a simulation, chosen by the seed, and the recovery after them.

use std::collections::BTreeSet;

use kalda_env::Rng;
use kalda_model::{LeaderEpoch, MonotonicMs, Offset};
use kalda_raft::SnapshotId;
use kalda_raft::quorum::{Input, Quorum, Request, VoterSet};

use crate::simulation::cluster::{Cluster, Event, Node};
use crate::simulation::disk::{Disk, Snapshot};
use crate::simulation::names::{id, voter};

/// Long enough for every sequence of elections and snapshots.
const SETTLE_MS: i64 = 40_000;

impl Cluster {
    /// Runs for 4 to 25 seconds with random faults.
    pub(crate) fn run_with_faults(&mut self) {
        let end = self.now + self.chance.between(4_000, 25_000);
        while self.now < end {
            let pause = self.chance.between(20, 600);
            self.run_for(pause);
            for _ in 0..self.chance.below(3) {
                self.write_somewhere();
            }
            self.inject_fault();
        }
    }

    /// Ends all faults. The quorum must recover and then keep its leader.
    pub(crate) fn heal_and_settle(&mut self) {
        self.heal_network();
        self.network.loss_percent = 0;
        self.network.double_percent = 0;
        self.network.delay_ms_max = 10;
        self.network.flush_ms_max = 10;
        for index in 0..self.nodes.len() {
            if self.nodes[index].is_edited() && self.nodes[index].live.is_some() {
                // A corrected file counts from the next start.
                self.crash_for_a_while(index);
            }
            self.correct_voters(index);
            self.nodes[index].will_crash = false;
            if self.nodes[index].live.is_none() {
                self.start(index);
            }
        }
        self.settle();
        let leader = self.leader().unwrap();
        let epoch = self.epoch_of(leader);
        self.run_for(5_000);
        let now = (self.leader(), self.epoch_of(leader));
        let is_removed = !self.is_voter(leader);
        assert!(is_removed || now == (Some(leader), epoch), "unstable: {}", self.states());
        self.settle();
        for node in &self.nodes {
            self.oracle.assert_whole(&node.disk);
        }
    }

    /// Waits without faults until all nodes follow one leader and have committed its records.
    pub(crate) fn settle(&mut self) {
        let deadline = self.now + SETTLE_MS;
        let mut written: Option<(usize, LeaderEpoch, Offset)> = None;
        loop {
            assert!(self.now < deadline, "the quorum does not recover: {}", self.states());
            self.run_for(50);
            let Some(leader) = self.leader() else { continue };
            let epoch = self.epoch_of(leader);
            let end = match written {
                Some((by, in_epoch, end)) if (by, in_epoch) == (leader, epoch) => end,
                _ => {
                    let Some(end) = self.write(leader) else { continue };
                    written = Some((leader, epoch, end));
                    continue;
                }
            };
            let has_it = |node: &Node| {
                let quorum = node.live.as_ref();
                quorum.is_some_and(|it| it.high_watermark() >= end && it.epoch() == epoch)
            };
            if self.nodes.iter().all(has_it) {
                return;
            }
        }
    }

    fn inject_fault(&mut self) {
        let index = self.chance.index(self.nodes.len());
        if self.is_restless && self.chance.percent(60) {
            for _ in 0..self.chance.below(3) {
                self.change_voters_everywhere(index);
            }
            return;
        }
        // Only static voters can be upgraded, or edited.
        let kinds = if self.kraft_version == 0 { 28 } else { 24 };
        match self.chance.below(kinds) {
            0..=2 => self.partition_network(),
            3..=5 => self.heal_network(),
            6 => self.network.loss_percent = self.chance.below(30),
            7 => self.network.double_percent = self.chance.below(30),
            8 => self.network.delay_ms_max = [5, 50, 800][self.chance.index(3)],
            9 => self.network.flush_ms_max = [5, 50, 1500][self.chance.index(3)],
            10..=11 => self.crash_for_a_while(index),
            12..=13 => self.nodes[index].will_crash = true,
            14 => self.crash_many(),
            15..=16 => self.take_snapshot(index),
            17 => self.resign(index),
            18..=19 => self.add_any_voter(),
            20 => self.remove_voter(index),
            21 => self.update_voter(index),
            22 => self.wipe_at_random(index),
            24..=25 => self.upgrade(index),
            26..=27 => self.edit_at_random(index),
            _ => {
                self.network.loss_percent = 0;
                self.network.delay_ms_max = 10;
            }
        }
        self.restart_the_dead();
    }

    fn write_somewhere(&mut self) {
        // Outdated leaders write too. Their records must not be committed.
        for index in 0..self.nodes.len() {
            self.write(index);
        }
    }

    fn restart_the_dead(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].live.is_none() {
                let at = self.now + self.chance.between(1, 4000);
                self.push(index, at, Event::Start);
            }
        }
    }

    fn crash_for_a_while(&mut self, index: usize) {
        if self.nodes[index].live.is_some() {
            self.crash(index);
        }
    }

    /// Crashes most nodes at once.
    fn crash_many(&mut self) {
        for index in 0..self.nodes.len() {
            if self.chance.percent(70) {
                self.crash_for_a_while(index);
            }
        }
    }

    fn partition_network(&mut self) {
        self.oracle.counts.partitions += 1;
        self.network.cut.clear();
        let count = self.nodes.len();
        let sides: Vec<u64> = (0..count).map(|_| self.chance.below(2)).collect();
        let shape = self.chance.below(4);
        let bridge = self.chance.index(count);
        for from in 0..count {
            for to in 0..count {
                let is_cut = match shape {
                    // Two sides without a connection.
                    0 => sides[from] != sides[to],
                    // Two sides, and messages pass in one direction only.
                    1 => sides[from] < sides[to],
                    // Two sides, and one node that is connected to both.
                    2 => sides[from] != sides[to] && from != bridge && to != bridge,
                    // Random links, in random directions.
                    _ => self.chance.percent(30),
                };
                if is_cut && from != to {
                    self.network.cut.insert((from, to));
                }
            }
        }
    }

    pub(crate) fn isolate(&mut self, index: usize) {
        for other in 0..self.nodes.len() {
            self.network.cut.extend([(index, other), (other, index)]);
        }
    }

    pub(crate) fn heal_network(&mut self) {
        self.network.cut.clear();
    }

    fn take_snapshot(&mut self, index: usize) {
        let node = &self.nodes[index];
        let Some(quorum) = &node.live else { return };
        let (start, committed) = (node.disk.start_offset(), quorum.high_watermark());
        let ends: Vec<_> = node
            .disk
            .batches
            .iter()
            .filter(|batch| batch.end_offset() <= committed && batch.end_offset() > start)
            .map(|batch| SnapshotId { end_offset: batch.end_offset(), epoch: batch.epoch })
            .collect();
        let Some(snapshot_id) = ends.get(self.chance.index(ends.len().max(1))).copied() else {
            return;
        };
        self.oracle.counts.snapshots_taken += 1;
        let end: Offset = snapshot_id.end_offset;
        let snapshot = Snapshot {
            id: snapshot_id,
            voters: quorum.log().voters_at(end).clone(),
            kraft_version: quorum.log().kraft_version_at(end),
            digest: self.oracle.digest_at(end),
        };
        self.oracle.on_snapshot(&snapshot);
        let node = &mut self.nodes[index];
        node.disk.snapshot_at(snapshot);
        let quorum = node.live.as_mut().unwrap();
        let effects =
            quorum.handle(Input::SnapshotTaken(snapshot_id), MonotonicMs(self.now), &self.chance);
        self.perform(index, effects);
    }

    fn add_any_voter(&mut self) {
        let count = self.nodes.len();
        let outside: Vec<_> = (0..count).filter(|index| !self.is_voter(*index)).collect();
        if let Some(index) = outside.get(self.chance.index(outside.len().max(1))) {
            self.add_voter(*index);
        }
    }

    /// Sends a voter change to every node that claims to be the leader.
    fn change_voters_everywhere(&mut self, index: usize) {
        for leader in 0..self.nodes.len() {
            let directory = Some(self.nodes[index].disk.directory);
            let request = if self.is_voter(index) {
                Request::RemoveVoter { voter: self.wiped.unwrap_or_else(|| self.key(index)) }
            } else {
                let voter = voter(index, directory);
                Request::AddVoter { voter, timeout_ms: 1000, until_committed: true }
            };
            self.request(leader, request);
        }
    }

    fn add_voter(&mut self, index: usize) {
        let Some(leader) = self.leader() else { return };
        if self.is_voter(index) || self.nodes[index].live.is_none() {
            return;
        }
        let directory = Some(self.nodes[index].disk.directory);
        let end = self.nodes[leader].disk.end_offset();
        let (voter, until_committed) = (voter(index, directory), index.is_multiple_of(2));
        self.request(leader, Request::AddVoter { voter, timeout_ms: 1000, until_committed });
        self.oracle.counts.voters_added += u64::from(self.nodes[leader].disk.end_offset() > end);
    }

    fn remove_voter(&mut self, index: usize) {
        let Some(leader) = self.leader() else { return };
        // After a lost disk, all other voters are needed, so only the lost one can be removed.
        let voter = self.wiped.unwrap_or_else(|| self.key(index));
        self.request(leader, Request::RemoveVoter { voter });
    }

    fn update_voter(&mut self, index: usize) {
        let Some(leader) = self.leader() else { return };
        let directory = Some(self.nodes[index].disk.directory);
        let epoch = self.epoch_of(leader);
        self.request(leader, Request::UpdateVoter { epoch, voter: voter(index, directory) });
    }

    /// Upgrades the `kraft.version` on a node that claims to be the leader.
    fn upgrade(&mut self, index: usize) {
        let Some(quorum) = &mut self.nodes[index].live else { return };
        let before = quorum.log().kraft_version();
        if let Ok((_, effects)) = quorum.upgrade(1, MonotonicMs(self.now), &self.chance) {
            let has_risen = quorum.log().kraft_version() > before;
            self.oracle.counts.upgrades += u64::from(has_risen);
            self.perform(index, effects);
        }
    }

    /// Replaces the disk of one voter per run, if the others have all committed records. Not during
    /// a voter change, because a replica that is a voter in only one of the sets may be needed. Not
    /// if another static voter is a newcomer, because then all records could be lost.
    fn wipe_at_random(&mut self, index: usize) {
        let live = self.nodes.iter().filter_map(|node| node.live.as_ref());
        let on_disk: Vec<_> = self.nodes.iter().map(|node| node.disk.view()).collect();
        let known = on_disk.iter().chain(live.map(Quorum::log)).map(|log| log.voters());
        let keys: BTreeSet<Vec<_>> =
            known.map(|voters| voters.iter().map(|voter| voter.key).collect()).collect();
        // The new disk would be formatted for static voters, but the voters are records now.
        let is_upgraded = on_disk.iter().any(|log| log.kraft_version() > self.kraft_version);
        let has_enough = keys.len() == 1 && keys.iter().all(|voters| voters.len() >= 3);
        let is_written = self.nodes.iter().all(|node| node.disk.flushed == node.disk.batches.len());
        let can_do_without = has_enough && is_written && !is_upgraded;
        let is_settled = |disk: &Disk| {
            let state = disk.quorum_state.as_ref();
            let is_newcomer = state.is_none_or(|state| state.is_newcomer);
            !is_newcomer && (disk.flushed > 0 || disk.snapshot.is_some())
        };
        let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != index);
        let are_settled = others.map(|(_, node)| &node.disk).all(is_settled);
        let is_edited = self.nodes.iter().any(Node::is_edited);
        let can_do_without = can_do_without && !is_edited;
        if (self.kraft_version > 0 || are_settled) && self.wiped.is_none() && can_do_without {
            self.wipe(index);
        }
    }

    /// Restarts a node with other static voters, if it knows those of the quorum after the restart.
    fn edit_at_random(&mut self, index: usize) {
        let state = self.nodes[index].disk.quorum_state.as_ref();
        let knows = state.is_some_and(|state| !state.static_voters.is_empty());
        if !knows || self.removes_state || self.nodes.iter().any(Node::is_edited) {
            return;
        }
        let other = self.chance.index(self.nodes.len() + 1);
        if other != index {
            let voters = &self.nodes[index].disk.formatted.0;
            let edited = match voters.voter(id(other)) {
                Some(known) => VoterSet::new(voters.iter().filter(|it| *it != known).cloned()),
                None => voters.with(voter(other, None)).unwrap(),
            };
            self.edit(index, edited);
        }
    }

    /// Restarts a node with these static voters.
    pub(crate) fn edit(&mut self, index: usize, voters: VoterSet) {
        self.crash_for_a_while(index);
        let node = &mut self.nodes[index];
        let correct = std::mem::replace(&mut node.disk.formatted.0, voters);
        node.correct_voters.get_or_insert(correct);
        self.start(index);
    }

    /// Replaces the disk of a node by one that names it as the only voter.
    pub(crate) fn format_standalone(&mut self, index: usize) {
        self.crash_for_a_while(index);
        let directory = self.next_directory();
        let alone = VoterSet::new([voter(index, Some(directory))]);
        let node = &mut self.nodes[index];
        node.correct_voters = Some(node.disk.formatted.0.clone());
        node.disk = Disk::new(directory, (alone, 1));
        self.start(index);
    }

    fn correct_voters(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if let Some(correct) = node.correct_voters.take() {
            node.disk.formatted.0 = correct;
        }
    }

    pub(crate) fn wipe(&mut self, index: usize) {
        self.oracle.counts.wipes += 1;
        self.wiped = Some(self.key(index));
        self.crash_for_a_while(index);
        let formatted = self.nodes[index].disk.formatted.clone();
        let directory = self.next_directory();
        let new = Disk::new(directory, formatted);
        self.lost_disk = Some(std::mem::replace(&mut self.nodes[index].disk, new));
        // Messages to the old disk do not arrive.
        self.queue.retain(|_, (to, _, event)| *to != index || matches!(event, Event::Start));
        self.start(index);
    }

    pub(crate) fn replace_wiped(&mut self, index: usize) {
        let voter = self.wiped.unwrap();
        let leader = self.leader().unwrap();
        self.request(leader, Request::RemoveVoter { voter });
        self.run_for(1_000);
        self.add_voter(index);
        self.run_for(1_000);
    }
}
