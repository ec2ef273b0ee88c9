//! What the compatibility checks of all formats share: findings, and a walk through two graphs of
//! types that can have cycles.

use std::collections::BTreeSet;
use std::fmt;

use crate::json;
use crate::limits::{self, Steps};

/// More findings are only counted.
const FINDINGS_MAX: usize = 30;
/// The longest chain of types. References make it longer than the nesting of the text.
/// Without optimisation, each needs about 6 kB of a stack of 2 MiB.
const CHAIN_MAX: usize = 200;

/// Something of two schemas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Change<T> {
    /// Of the schema that has written the data.
    pub writer: T,
    /// Of the schema that must read it.
    pub reader: T,
}

/// `compatibilityPolicy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// An object of JSON Schema can have properties that its schema does not name.
    Strict,
    /// Optional properties can be added and removed.
    Lenient,
}

/// A reason why a reader cannot read some data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incompatibility {
    /// The kind, such as `TYPE_MISMATCH`.
    pub code: &'static str,
    /// The names that lead to the place.
    pub path: String,
    /// What differs there.
    pub detail: String,
}

/// The state of a walk. `K` identifies a type.
pub(crate) struct Comparison<K> {
    /// Pairs that are compatible, if the pairs that are still open turn out to be.
    accepted: BTreeSet<Change<K>>,
    /// The same, in the order of their addition.
    trail: Vec<Change<K>>,
    refused: BTreeSet<Change<K>>,
    path: Vec<String>,
    pub(crate) found: Vec<Incompatibility>,
    /// The number of findings.
    count: usize,
    /// The number of open trials, whose findings are dropped.
    trials: usize,
    pub(crate) steps: Steps,
}

impl<K> Comparison<K> {
    pub(crate) fn new() -> Self {
        Self {
            accepted: BTreeSet::new(),
            trail: Vec::new(),
            refused: BTreeSet::new(),
            path: Vec::new(),
            found: Vec::new(),
            count: 0,
            trials: 0,
            steps: Steps::default(),
        }
    }

    pub(crate) fn report(&mut self, code: &'static str, detail: fmt::Arguments<'_>) {
        self.count += 1;
        if self.trials == 0 && self.found.len() < FINDINGS_MAX {
            let names: Vec<_> =
                self.path.iter().map(String::as_str).filter(|it| !it.is_empty()).collect();
            let path = format!("/{}", names.join("/"));
            self.found.push(Incompatibility { code, path, detail: detail.to_string() });
        }
    }
}

/// The rules of a format.
pub(crate) trait Rules {
    type Key: Copy + Ord;

    fn comparison(&mut self) -> &mut Comparison<Self::Key>;

    /// Reports the differences of two types, and visits their parts.
    fn apply(&mut self, pair: Change<Self::Key>) -> Result<(), String>;

    /// Compares two types, unless the result is known. `name` extends the path.
    fn visit(&mut self, name: &str, pair: Change<Self::Key>) -> Result<(), String> {
        let state = self.comparison();
        // A pair costs memory too.
        state.steps.add(8)?;
        limits::within(state.path.len(), CHAIN_MAX, "types in a chain")?;
        state.path.push(json::shortened(name).to_owned());
        let is_explained = state.trials == 0 && state.found.len() < FINDINGS_MAX;
        if !is_explained && state.refused.contains(&pair) {
            state.count += 1;
        } else if state.accepted.insert(pair) {
            let (count, trail) = (state.count, state.trail.len());
            state.trail.push(pair);
            self.apply(pair)?;
            let state = self.comparison();
            if state.count > count {
                state.refused.insert(pair);
                for assumed in state.trail.drain(trail..) {
                    state.accepted.remove(&assumed);
                }
            }
        }
        self.comparison().path.pop();
        Ok(())
    }

    /// Whether one of the pairs is compatible. Reports nothing.
    fn any_fits(
        &mut self,
        pairs: &mut dyn Iterator<Item = Change<Self::Key>>,
    ) -> Result<bool, String> {
        for pair in pairs {
            let before = self.comparison().count;
            self.comparison().trials += 1;
            self.visit("", pair)?;
            let state = self.comparison();
            state.trials -= 1;
            if std::mem::replace(&mut state.count, before) == before {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
