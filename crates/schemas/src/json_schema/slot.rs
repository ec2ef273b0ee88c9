//! What the subschemas of a JSON Schema take.

use std::collections::{BTreeMap, BTreeSet};

use kalda_json::Json;
use kalda_model::CollectTree as _;

use super::merged::{ANY, ARRAY, BOOLEAN, INTEGER, NUMBER, OBJECT, STRING};
use super::{ANYTHING, JsonSchema, NOTHING, Node, names};
use crate::{Slot, Takes};

impl JsonSchema {
    pub(crate) fn fields(&self) -> BTreeSet<&str> {
        let mut visited = BTreeMap::new();
        self.types(self.root, 0, &mut visited);
        visited
            .keys()
            .flat_map(|it| self.nodes[*it].map("properties").keys())
            .map(|it| &**it)
            .collect_tree()
    }

    pub(crate) fn slot(&self, field: Option<&str>) -> Option<Slot> {
        let Some(name) = field else { return Some(self.merged_slot(&[self.root])) };
        let mut visited = BTreeMap::new();
        self.types(self.root, 0, &mut visited);
        let parts = || visited.keys().map(|it| &self.nodes[*it]);
        let mut indexes =
            Vec::from_iter(parts().filter_map(|it| it.map("properties").get(name).copied()));
        if indexes.is_empty() {
            let others = |it: &Node| it.one("additionalProperties");
            let has_patterns = parts().any(|it| it.has("patternProperties"));
            indexes.push(parts().find_map(others).filter(|_| !has_patterns).unwrap_or(ANYTHING));
        }
        let is_required = parts().any(|it| names(&it.plain["required"]).any(|it| it == name));
        (indexes != [NOTHING])
            .then(|| Slot { is_optional: !is_required, ..self.merged_slot(&indexes) })
    }

    /// For a value that several subschemas describe.
    fn merged_slot(&self, indexes: &[usize]) -> Slot {
        let mut visited = BTreeMap::new();
        let each = indexes.iter().map(|it| self.types(*it, 0, &mut visited));
        let Some(types) = each.filter(|it| *it != ANY).reduce(|all, it| all | it) else {
            return Slot::of(Takes::Text);
        };
        let strings = visited.keys().map(|it| &self.nodes[*it]);
        let strings = strings.filter(|it| it.own_types() != ANY && it.own_types() & STRING != 0);
        let string = strings.map(|it| match (it.format.as_deref(), &it.allowed) {
            (_, Some(allowed)) if !allowed.contains("\"\"") => Takes::Symbol,
            (Some("date"), _) => Takes::Date,
            (Some("date-time"), _) => Takes::Timestamp,
            _ => Takes::Text,
        });
        let kinds = [
            (INTEGER, Takes::Integer),
            (NUMBER & !INTEGER, Takes::Number),
            (BOOLEAN, Takes::Boolean),
            (ARRAY | OBJECT, Takes::Nested),
            (STRING, string.max().unwrap_or(Takes::Text)),
        ];
        Slot {
            takes: kinds.iter().filter(|it| it.0 & types != 0).map(|it| it.1).collect_tree(),
            is_nullable: indexes.iter().all(|it| self.validate_at(*it, Json::Null).is_ok()),
            is_optional: false,
        }
    }
}
