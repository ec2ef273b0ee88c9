//! The configuration and the mode of a scope, and what a subject inherits.

use serde_json::{Map, Value};

use crate::contract::{METADATA, RULE_SET, Shape};
use crate::{Registry, subject};

/// Its name in records and in GET. PUT calls it `compatibility`.
pub(crate) const LEVEL: &str = "compatibilityLevel";
pub(crate) const LEVELS: Shape = Shape::Word(&[
    "NONE",
    "BACKWARD",
    "FORWARD",
    "FULL",
    "BACKWARD_TRANSITIVE",
    "FORWARD_TRANSITIVE",
    "FULL_TRANSITIVE",
]);
const DEFAULT_LEVEL: &str = "BACKWARD";

pub(crate) const CONFIG: Shape = Shape::Object(&[
    ("alias", Shape::Text),
    ("aliasForDeks", Shape::Text),
    ("normalize", Shape::Flag),
    ("validateFields", Shape::Flag),
    ("validateNewSchemas", Shape::Flag),
    ("validateRules", Shape::Flag),
    (LEVEL, LEVELS),
    ("compatibilityPolicy", Shape::Word(&["STRICT", "LENIENT", "LOGICAL"])),
    ("compatibilityGroup", Shape::Text),
    ("defaultMetadata", METADATA),
    ("overrideMetadata", METADATA),
    ("defaultRuleSet", RULE_SET),
    ("overrideRuleSet", RULE_SET),
]);

/// What a scope accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    ReadWrite,
    ReadOnly,
    /// Wins over the modes of subjects.
    ReadOnlyOverride,
    /// Clients choose ids and versions.
    Import,
    /// Like `Import`, while another registry decides.
    Forward,
}

impl Mode {
    pub(crate) fn read(value: &Value) -> Option<Self> {
        let all =
            [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import, Self::Forward];
        value
            .as_str()
            .and_then(|name| all.into_iter().find(|it| it.name().eq_ignore_ascii_case(name)))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
            Self::Forward => "FORWARD",
        }
    }

    pub(crate) fn imports(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}

impl Registry {
    /// The configuration in force: each attribute from the nearest scope that has it.
    pub(crate) fn config(&self, scope: &str) -> Value {
        let mut config = Map::new();
        for own in ancestors(scope).iter().filter_map(|it| self.configs.get(*it)?.as_object()) {
            for (name, value) in own {
                config.entry(name).or_insert_with(|| value.clone());
            }
        }
        config.entry(LEVEL).or_insert(DEFAULT_LEVEL.into());
        config.into()
    }

    /// The mode in force.
    pub(crate) fn mode(&self, scope: &str) -> Mode {
        let mut modes = ancestors(scope).into_iter().filter_map(|it| self.modes.get(it).copied());
        modes
            .clone()
            .find(|it| *it == Mode::ReadOnlyOverride)
            .or(modes.next())
            .unwrap_or(Mode::ReadWrite)
    }
}

fn ancestors(scope: &str) -> [&str; 4] {
    [scope, subject::context(scope), subject::GLOBAL, ""]
}
