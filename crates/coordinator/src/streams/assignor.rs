//! The `sticky` assignor: every process gets as many tasks as its number of members allows, and tasks
//! stay where their state is.
//!
//! Tasks with a state are spread first, so that they do not gather on a few members (KAFKA-21060). An
//! active task moves to another process only once the process has the state: until then the task
//! stays, and the new process warms up.

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;

use super::offsets::TaskOffsets;
use super::rules::Rules;
use super::state::{StreamsMember, StreamsState};
use super::tasks::{Assignment, Task, Tasks};
use super::topology::Configured;

/// The name of the assignor, the only one in Kafka.
pub(super) const STICKY: &str = "sticky";

type Plan = BTreeMap<String, Assignment>;

/// Computes the target of each member.
pub(super) fn plan(
    state: &StreamsState,
    topology: &Configured,
    offsets: &TaskOffsets,
    rules: &Rules,
) -> Plan {
    let plan = state.members.keys().map(|id| (id.clone(), Assignment::default())).collect_tree();
    let processes = processes(state);
    if processes.is_empty() {
        return plan;
    }
    let mut assignor = Assignor { state, offsets, rules, processes, plan };
    let subtopologies = state.group.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_state = subtopologies.filter(|it| !it.state_changelog_topics.is_empty());
    let has_state: BTreeSet<&String> = has_state.map(|it| &it.subtopology_id).collect_tree();
    let counts = topology.tasks.iter();
    let tasks = counts.flat_map(|(id, count)| (0..*count).map(|index| (id.clone(), index)));
    let (stateful, stateless): (Vec<Task>, Vec<Task>) =
        tasks.partition(|(id, _)| has_state.contains(id));
    assignor.assign_active(&stateful);
    assignor.assign_active(&stateless);
    assignor.keep_until_warm(&stateful);
    for _ in 0..rules.standbys {
        stateful.iter().for_each(|task| assignor.add_standby(task));
    }
    assignor.plan
}

/// The members in one process, which share its disk.
struct Process<'a> {
    id: &'a str,
    members: Vec<&'a str>,
    tags: BTreeMap<&'a str, &'a str>,
}

fn processes(state: &StreamsState) -> Vec<Process<'_>> {
    let mut processes: BTreeMap<&str, Process<'_>> = BTreeMap::new();
    for (member, StreamsMember { metadata, .. }) in &state.members {
        let id = metadata.process_id.as_str();
        let new = || Process { id, members: Vec::new(), tags: BTreeMap::new() };
        let process = processes.entry(id).or_insert_with(new);
        process.members.push(member);
        process.tags.extend(metadata.client_tags.iter().map(|tag| (&*tag.key, &*tag.value)));
    }
    processes.into_values().collect()
}

struct Assignor<'a> {
    state: &'a StreamsState,
    offsets: &'a TaskOffsets,
    rules: &'a Rules,
    processes: Vec<Process<'a>>,
    plan: Plan,
}

impl<'a> Assignor<'a> {
    /// Splits the tasks among the processes, and then among the members of each.
    fn assign_active(&mut self, tasks: &[Task]) {
        let loads = self.processes.iter().map(|process| Load {
            capacity: process.members.len(),
            tasks: process.members.iter().map(|id| self.count(id)).sum(),
        });
        let wishes: Vec<_> = tasks.iter().map(|task| self.wished_processes(task)).collect();
        let mut of_process: Vec<Vec<&Task>> = vec![Vec::new(); self.processes.len()];
        for (task, place) in tasks.iter().zip(spread(&wishes, loads.collect())) {
            of_process[place].push(task);
        }
        for (at, tasks) in of_process.into_iter().enumerate() {
            let members = self.processes[at].members.clone();
            let loads = members.iter().map(|id| Load { capacity: 1, tasks: self.count(id) });
            let wishes: Vec<_> = tasks.iter().map(|task| self.wished(&members, task)).collect();
            for (task, place) in tasks.iter().zip(spread(&wishes, loads.collect())) {
                self.put(members[place], |assignment| &mut assignment.active, task);
            }
        }
    }

    fn put(&mut self, member: &str, kind: fn(&mut Assignment) -> &mut Tasks, task: &Task) {
        if let Some(assignment) = self.plan.get_mut(member) {
            kind(assignment).insert(task.clone());
        }
    }

    fn count(&self, member: &str) -> usize {
        self.plan.get(member).map_or(0, |assignment| assignment.all().count())
    }

    /// The members that should have the task, best first: the one that warms up for it, the one that
    /// has it, and those with a copy of its state.
    fn wished(&self, members: &[&str], task: &Task) -> Vec<usize> {
        let mut wished = Vec::new();
        let kinds: [fn(&Assignment) -> &Tasks; 3] =
            [|it| &it.warmup, |it| &it.active, |it| &it.standby];
        for kind in kinds {
            let has = |id: &&str| {
                self.state.targets.get(*id).is_some_and(|target| kind(target).contains(task))
            };
            let found = members.iter().enumerate().filter(|(_, id)| has(id));
            wished.extend(found.map(|(at, _)| at));
        }
        wished
    }

    /// As [`Self::wished`], for processes. Those with the most of the state on their disks follow.
    fn wished_processes(&self, task: &Task) -> Vec<usize> {
        let members = self.processes.iter().enumerate();
        let members =
            members.flat_map(|(at, process)| process.members.iter().map(move |id| (at, *id)));
        let (places, ids): (Vec<usize>, Vec<&str>) = members.unzip();
        let mut wished: Vec<usize> =
            self.wished(&ids, task).into_iter().map(|at| places[at]).collect();
        let restored = self.processes.iter().enumerate().filter_map(|(at, process)| {
            Some((self.offsets.restored(self.state, process.id, task)?, at))
        });
        let mut restored: Vec<(i64, usize)> = restored.collect();
        restored.sort_by(|one, other| other.cmp(one));
        wished.extend(restored.into_iter().map(|(_, at)| at));
        wished
    }

    /// Leaves a task where it is active while its new process has too little of the state.
    fn keep_until_warm(&mut self, tasks: &[Task]) {
        let mut warmups_left = self.rules.warmups_max;
        let state = self.state;
        let process_of = |id: &str| state.members.get(id).map(|it| it.metadata.process_id.as_str());
        for task in tasks {
            let planned = self.plan.iter().find(|(_, planned)| planned.active.contains(task));
            let Some(new) = planned.map(|(id, _)| id.clone()) else { continue };
            let members = state.members.iter();
            let mut owners = members.filter(|(_, it)| it.current.assigned.active.contains(task));
            let Some((old, _)) = owners.next() else { continue };
            let (old_process, process) = (process_of(old), process_of(&new));
            let lag = self.offsets.lag(self.state, process.unwrap_or_default(), task);
            if old_process == process || lag <= self.rules.acceptable_lag {
                continue;
            }
            if let Some(planned) = self.plan.get_mut(&new) {
                planned.active.remove(task);
                if warmups_left > 0 {
                    warmups_left -= 1;
                    planned.warmup.insert(task.clone());
                }
            }
            self.put(old, |assignment| &mut assignment.active, task);
        }
    }

    /// Adds a copy of the state in a process without one, if there is one.
    fn add_standby(&mut self, task: &Task) {
        let has = |process: &Process<'_>| {
            process.members.iter().any(|id| self.plan[*id].all().any(|it| it == task))
        };
        let (with, without): (Vec<_>, Vec<_>) = self.processes.iter().partition(|it| has(it));
        let members_count = self.state.members.len();
        let all_tasks: usize = self.plan.values().map(|it| it.all().count()).sum();
        let best = without.into_iter().min_by_key(|process| {
            let is_elsewhere = |tag: &&String| {
                let value = process.tags.get(tag.as_str());
                with.iter().all(|other| other.tags.get(tag.as_str()) != value)
            };
            let distance = self.rules.tags.iter().filter(is_elsewhere).count();
            let tasks: usize = process.members.iter().map(|id| self.count(id)).sum();
            let capacity = process.members.len();
            // A copy stays unless its process would get more than its share.
            let is_overloaded = tasks * members_count > all_tasks * capacity;
            let stays = !is_overloaded && !self.wished(&process.members, task).is_empty();
            (std::cmp::Reverse(distance), !stays, relative(tasks, capacity))
        });
        let Some(process) = best else { return };
        let wished = self.wished(&process.members, task);
        let places = process.members.iter().enumerate();
        let member = places.min_by_key(|(at, id)| (self.count(id), !wished.contains(at)));
        let Some(member) = member.map(|(_, id)| *id) else { return };
        self.put(member, |assignment| &mut assignment.standby, task);
    }
}

/// A process or a member.
struct Load {
    /// The number of members.
    capacity: usize,
    tasks: usize,
}

/// The load of a place relative to its capacity.
fn relative(tasks: usize, capacity: usize) -> usize {
    const SCALE: usize = 1_000_000;
    tasks * SCALE / capacity.max(1)
}

/// Puts each item into a place, so that the places have equal loads. An item gets the first of its
/// `wishes` that the loads allow.
fn spread(wishes: &[Vec<usize>], mut loads: Vec<Load>) -> Vec<usize> {
    let mut wished = vec![0_usize; loads.len()];
    wishes.iter().filter_map(|wishes| wishes.first()).for_each(|at| wished[*at] += 1);
    let mut room = vec![0_usize; loads.len()];
    for _ in wishes {
        let places = loads.iter().enumerate();
        // Of equal places, the one that keeps an item is better.
        let next = places.min_by_key(|(at, load)| {
            (relative(load.tasks, load.capacity), room[*at] >= wished[*at])
        });
        let at = next.map_or(0, |(at, _)| at);
        loads[at].tasks += 1;
        room[at] += 1;
    }
    let mut placed: Vec<Option<usize>> = vec![None; wishes.len()];
    let ranks = wishes.iter().map(Vec::len).max().unwrap_or(0);
    for rank in 0..ranks {
        for (wishes, place) in wishes.iter().zip(&mut placed).filter(|(_, place)| place.is_none()) {
            if let Some(at) = wishes.get(rank).filter(|at| room[**at] > 0) {
                room[*at] -= 1;
                *place = Some(*at);
            }
        }
    }
    // Neighbours go to different places, so that the tasks of a subtopology are spread too.
    let rest = placed.into_iter().map(|place| {
        place.unwrap_or_else(|| {
            let at = (0..room.len()).max_by_key(|at| (room[*at], std::cmp::Reverse(*at)));
            let at = at.expect("there is at least one place");
            room[at] -= 1;
            at
        })
    });
    rest.collect()
}
