//! Makes a script from a seed. It switches on only a few features, so that these meet often.

use std::collections::{BTreeMap, BTreeSet};

use super::promises::{ALIAS, COPY, FILTERED};
use super::script::{Actor, Company, Feature, Object, Row, Script, Step, Trouble, VERBS, Verb};
use crate::chance::Chance;

const STEPS: usize = 24;
/// Operators set these up once, and then everything else happens to them. So they often come first.
const LASTING: [Verb; 6] =
    [Verb::Compact, Verb::Follow, Verb::Backup, Verb::Schedule, Verb::Table, Verb::Snapshot];

struct Generator<'a> {
    chance: &'a Chance,
    steps: Vec<Step>,
    /// How many steps of a hundred have trouble.
    trouble_percent: u64,
}

impl Script {
    /// The script of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        let chance = Chance::of(seed, 20_000_000);
        let nodes = if chance.percent(45) { 1 } else { 3 };
        let percent = chance.between(15, 40);
        let mut features: BTreeSet<_> =
            Feature::all().into_iter().filter(|_| chance.percent(percent)).collect();
        features.insert(Feature::Always);
        if features.contains(&Feature::PointInTime) || features.contains(&Feature::AllDisks) {
            features.insert(Feature::Backups);
        }
        // The chances of the features differ from seed to seed too, so that some steps come several times in a row.
        let stresses: BTreeMap<_, _> =
            features.iter().map(|it| (*it, [1, 1, 3][chance.index(3)])).collect();
        let needs_replicas = [
            Verb::Move,
            Verb::Voter,
            Verb::EmptyDisk,
            Verb::FlipBit,
            Verb::RemoveFile,
            Verb::OldDisk,
        ];
        let rows = VERBS.iter().filter(|row| features.contains(&row.feature));
        let rows = rows.filter(|row| nodes > 1 || !needs_replicas.contains(&row.verb));
        let weighted = Vec::from_iter(
            rows.flat_map(|row| std::iter::repeat_n(row, row.weight * stresses[&row.feature])),
        );
        let trouble_percent = [0, 15, 40][chance.index(3)];
        let mut generator = Generator { chance: &chance, steps: Vec::new(), trouble_percent };
        generator.fill("a");
        for verb in LASTING.into_iter().filter(|it| features.contains(&it.row().feature)) {
            if chance.percent(40) {
                generator.add(verb.row());
            }
        }
        while generator.steps.len() < STEPS {
            generator.add(weighted[chance.index(weighted.len())]);
        }
        for (opening, closing) in [(Verb::Mark, Verb::RestoreMark), (Verb::Mirror, Verb::Switch)] {
            if generator.last(opening) > generator.last(closing) {
                generator.add(closing.row());
            }
        }
        if generator.last(Verb::Backup).is_some() {
            generator.add(Verb::Backup.row());
        }
        Self { seed, nodes, steps: generator.steps }
    }
}

impl Generator<'_> {
    /// Creates a topic with some records.
    fn fill(&mut self, topic: &str) {
        let partitions = self.chance.between(1, [3, 6][self.chance.index(2)]);
        self.steps.push(Step::new(Verb::Create, topic, partitions));
        self.steps.push(Step::new(Verb::Write, topic, self.chance.between(4, 24)));
    }

    fn last(&self, verb: Verb) -> Option<usize> {
        self.steps.iter().rposition(|step| step.verb == verb)
    }

    /// Adds a step, or the one that it needs first.
    fn add(&mut self, row: &Row) {
        let needed = match row.verb {
            Verb::Restore | Verb::RestoreBeside | Verb::Prune => Some(Verb::Backup),
            Verb::RestoreMark => Some(Verb::Mark),
            Verb::SpoilMirror | Verb::Switch => Some(Verb::Mirror),
            Verb::OldDisk | Verb::OldDisks => Some(Verb::Snapshot),
            Verb::Convert => Some(Verb::Diskless),
            Verb::Purge => Some(Verb::Compact),
            _ => None,
        };
        match (row.verb, needed.filter(|verb| self.last(*verb).is_none())) {
            (_, Some(needed)) => return self.add(needed.row()),
            (Verb::Create, _) => return self.fill("b"),
            (Verb::Mirror, _) if self.last(Verb::Mirror).is_some() => return,
            // Operators change the voters because one has failed.
            (Verb::Voter, _) if self.chance.percent(40) => self.add(Verb::Stop.row()),
            _ => {}
        }
        let number = self.chance.between(row.numbers.0, row.numbers.1);
        let mut step = Step::new(row.verb, &self.name(row.object), number);
        if row.actor > Actor::Fate && self.chance.percent(self.trouble_percent) {
            step.trouble = Some(self.trouble(row.actor));
        }
        if row.actor == Actor::ToolBesideClients && self.chance.percent(30) {
            let companies = [Company::Writer, Company::Transactions, Company::Pipelines];
            step.company = Some(companies[self.chance.index(companies.len())]);
        }
        let deleted = (step.verb == Verb::Delete).then(|| step.name.clone());
        self.steps.push(step);
        if let Some(topic) = deleted.filter(|it| it.len() == 1 && self.chance.percent(85)) {
            self.fill(&topic);
        }
    }

    /// Most steps are about one topic.
    fn name(&self, object: Object) -> String {
        let has_copy = self.last(Verb::RestoreBeside).or(self.last(Verb::RestoreMark)).is_some();
        let topic = match self.chance.index(5) {
            0 if has_copy => COPY,
            1 if self.steps.iter().any(|step| step.name == "b") => "b",
            _ => "a",
        };
        let suffix = [ALIAS, FILTERED][self.chance.index(2)];
        let view = format!("{topic}{suffix}");
        let is_made = self.steps.iter().any(|step| step.name == view);
        match object {
            Object::Cluster => String::new(),
            Object::View => view,
            Object::Name if is_made && self.chance.percent(60) => view,
            Object::Writable if is_made && suffix == ALIAS => view,
            Object::Topic | Object::Name | Object::Writable => topic.to_owned(),
        }
    }

    fn trouble(&self, actor: Actor) -> Trouble {
        // Some tools need milliseconds, and some many seconds.
        let life_ms = self.chance.between(5, [100, 500, 3000, 9000][self.chance.index(4)]);
        match self.chance.index(if actor == Actor::Client { 5 } else { 10 }) {
            0..=3 => Trouble::Faults(self.chance.between(0, 9999)),
            4 => Trouble::LostObject,
            5 | 6 => Trouble::Killed(life_ms),
            7 => Trouble::Abandoned(life_ms),
            _ => Trouble::Twice,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_the_same_after_printing_and_reading() {
        for script in (0..300).map(Script::of) {
            assert_eq!(script.to_string().parse(), Ok(script));
        }
    }
}
