//! Finds the subschemas that two schemas have in common. The rules of compatibility are cautious, and
//! could refuse a part that has not changed.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use kalda_json::Tape;

use super::{JsonSchema, NOTHING, Node, identity};
use crate::comparison::Change;
use crate::limits::Steps;

/// The levels of subschemas that a fingerprint covers.
const FINGERPRINT_DEPTH: usize = 6;

/// The nodes of both schemas in one list, those of the writer first.
pub(super) struct Twins {
    first_of_reader: usize,
    /// Equal for nodes with the same keywords, whatever their subschemas are.
    labels: Vec<usize>,
    children: Vec<Vec<usize>>,
    fingerprints: Vec<u64>,
    /// Whether two nodes are the same.
    known: BTreeMap<Change<usize>, bool>,
    steps: Steps,
}

impl Twins {
    pub(super) fn of(Change { writer, reader }: Change<&JsonSchema>) -> Self {
        let first_of_reader = writer.nodes.len();
        let (mut numbers, mut labels, mut children) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (first, schema) in [(0, writer), (first_of_reader, reader)] {
            for (index, node) in schema.nodes.iter().enumerate() {
                let (places, below): (Vec<_>, Vec<_>) = subschemas(node).into_iter().unzip();
                let label = (
                    index == NOTHING,
                    identity(Tape::from(&node.plain).root()),
                    &node.allowed,
                    places,
                );
                let next = numbers.len();
                labels.push(*numbers.entry(label).or_insert(next));
                children.push(below.into_iter().map(|it| first + it).collect::<Vec<_>>());
            }
        }
        let mut fingerprints = vec![0; labels.len()];
        for _ in 0..FINGERPRINT_DEPTH {
            let deeper = labels.iter().zip(&children).map(|(label, children)| {
                let mut hasher = DefaultHasher::new();
                label.hash(&mut hasher);
                children.iter().for_each(|it| hasher.write_u64(fingerprints[*it]));
                hasher.finish()
            });
            fingerprints = deeper.collect();
        }
        let (known, steps) = (BTreeMap::new(), Steps::default());
        Self { first_of_reader, labels, children, fingerprints, known, steps }
    }

    /// Numbers that are equal for the same nodes, and seldom for others.
    pub(super) fn fingerprints(&self, nodes: Change<usize>) -> Change<u64> {
        let reader = self.fingerprints[self.first_of_reader + nodes.reader];
        Change { writer: self.fingerprints[nodes.writer], reader }
    }

    /// Whether two nodes have the same keywords at all levels, also behind references. Titles and
    /// descriptions do not count. False once the steps are used up.
    pub(super) fn are_same(&mut self, nodes: Change<usize>) -> bool {
        let pair = Change { reader: self.first_of_reader + nodes.reader, ..nodes };
        self.is_alike(pair) && self.settle(pair).is_ok() && self.known[&pair]
    }

    fn is_alike(&self, Change { writer, reader }: Change<usize>) -> bool {
        self.fingerprints[writer] == self.fingerprints[reader]
            && self.labels[writer] == self.labels[reader]
    }

    /// Decides all pairs below `first` at once, because references form cycles: a pair is the same
    /// unless a difference can be reached from it.
    fn settle(&mut self, first: Change<usize>) -> Result<(), String> {
        let (mut open, mut seen) = (vec![first], BTreeSet::from([first]));
        let (mut parents, mut different) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        while let Some(pair) = open.pop() {
            match self.known.get(&pair) {
                Some(true) => continue,
                None if self.is_alike(pair) => {}
                Some(false) | None => {
                    different.push(pair);
                    continue;
                }
            }
            let (written, read) = (&self.children[pair.writer], &self.children[pair.reader]);
            self.steps.add(8 + written.len())?;
            for (&writer, &reader) in written.iter().zip(read) {
                let child = Change { writer, reader };
                parents.entry(child).or_default().push(pair);
                open.extend(seen.insert(child).then_some(child));
            }
        }
        self.known.extend(seen.into_iter().map(|pair| (pair, true)));
        while let Some(pair) = different.pop() {
            self.known.insert(pair, false);
            different.extend(parents.remove(&pair).unwrap_or_default());
        }
        Ok(())
    }
}

/// The subschemas, each with its keyword and its name, in an order that does not depend on the text.
fn subschemas(node: &Node) -> Vec<((&str, &str), usize)> {
    let listed =
        node.listed.iter().flat_map(|(keyword, all)| all.iter().map(|it| ((*keyword, ""), *it)));
    let named = node.named.iter().flat_map(|(keyword, all)| {
        // Without properties, the keyword still implies a type.
        let own = ((*keyword, ""), NOTHING);
        all.iter().map(|(name, it)| ((*keyword, name.as_str()), *it)).chain([own])
    });
    let mut all: Vec<_> = listed.chain(named).collect();
    all.sort_by_key(|it| it.0);
    all
}
