//! Finds the column of each field: one that has had its name, and that can take its type.
//!
//! The number of a Protobuf field does not count. Connect numbers fields by their position, so after a dropped one, a
//! number belongs to another field: <https://github.com/confluentinc/schema-registry/issues/2551>.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kalda_model::Tree as _;
use kalda_schemas::columns::{Field, Paths, Type};

use super::{Column, Kind, Nested, Origins, folded, innermost, type_name, wider};

/// Why a field may have a column. The first is the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Link {
    /// With the number of names that the column has had since.
    Name(usize),
    Alias,
    /// The names differ in capitals or dots.
    Spelling,
    /// Only for early columns, which renamed fields have always kept.
    Number,
}

/// The least claim wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    link: Link,
    is_other_record: bool,
    is_other_namespace: bool,
    is_other_type: bool,
    shared_fields: Reverse<usize>,
    column: usize,
    field: usize,
}

impl Origins {
    /// The position of each field's column. No two fields get the same one.
    pub(super) fn assign(&self, columns: &[Column], fields: &[Field]) -> Vec<Option<usize>> {
        let mut by_name = BTreeMap::<_, Vec<usize>>::new();
        let mut by_number = BTreeMap::new();
        for (at, column) in columns.iter().enumerate() {
            for name in self.names_of(column) {
                by_name.entry(folded(name)).or_default().push(at);
            }
            by_number.extend(column.number().filter(|_| self.is_early(column)).map(|it| (it, at)));
        }
        let named = |name: &String| by_name.get(&folded(name)).into_iter().flatten().copied();
        let is_renumbered = fields.iter().any(|field| {
            let mut numbers =
                named(&field.name).filter_map(|at| columns[at].number().zip(field.number.clone()));
            numbers.any(|(old, new)| old.0 == new.0 && old.1 != new.1)
        });
        let mut claims = Vec::new();
        for (index, field) in fields.iter().enumerate() {
            let numbered = field.number.as_ref().and_then(|it| by_number.get(it).copied());
            let all = [&field.name].into_iter().chain(&field.aliases).flat_map(named);
            for at in all.chain(numbered.filter(|_| !is_renumbered)) {
                let column = &columns[at];
                claims.extend(self.fit(column, field).map(|is_same| Claim {
                    link: self.link(column, field),
                    is_other_record: self.records.get(&column.id) != field.record.as_ref(),
                    is_other_namespace: self.namespaces.get(&column.id) != field.namespace.as_ref(),
                    is_other_type: !is_same,
                    shared_fields: Reverse(shared_fields(column, field)),
                    column: at,
                    field: index,
                }));
            }
        }
        claims.sort_unstable();
        let (mut found, mut used) = (vec![None; fields.len()], BTreeSet::new());
        for Claim { column, field, .. } in claims {
            if found[field].is_none() && used.insert(column) {
                found[field] = Some(column);
            }
        }
        found
    }

    /// Remembers the names, because a later schema may drop an alias.
    pub(super) fn on_assigned(&mut self, column: &Column, field: &Field) {
        let known = self.names_of(column);
        let is_new = |name: &&String| !known.contains(name);
        // A number alone is too weak a reason to bind a name for ever.
        let own = (self.link(column, field) != Link::Number).then_some(&field.name);
        let all = field.aliases.iter().filter(is_new).chain(known).chain(own.filter(is_new));
        let all = Vec::from_iter(all.cloned());
        if all.len() > known.len() {
            self.names.insert(column.id, all);
        }
        if let Some(record) = &field.record {
            self.records.entry(column.id).or_insert_with(|| record.clone());
        }
        self.namespaces.extend(field.namespace.clone().map(|namespace| (column.id, namespace)));
    }

    pub(super) fn early_paths(&self, columns: &[Column], fields: &[Field]) -> Paths {
        let (mut all, early) =
            (Paths::new(), Vec::from_iter(columns.iter().filter(|it| self.is_early(it)).cloned()));
        for (field, at) in fields.iter().zip(self.assign(&early, fields)) {
            let Some(at) = at else { continue };
            let inner = self.early_paths(early[at].kind.columns(), fields_of(field));
            // A struct with only other fields is another type, such as the record before it became a branch.
            if !inner.is_empty() || fields_of(field).is_empty() {
                let paths = inner.into_iter().chain([Vec::new()]);
                all.extend(paths.map(|path| [vec![field.name.clone()], path].concat()));
            }
        }
        all
    }

    fn is_early(&self, column: &Column) -> bool {
        self.last_early_id.is_none_or(|last| column.id <= last)
    }

    fn names_of<'a>(&'a self, column: &'a Column) -> &'a [String] {
        self.names.get(&column.id).map_or(std::slice::from_ref(&column.name), Vec::as_slice)
    }

    fn link(&self, column: &Column, field: &Field) -> Link {
        let names = self.names_of(column);
        let has = |name: &String| names.iter().any(|it| folded(it) == folded(name));
        match names.iter().rev().position(|it| *it == field.name) {
            Some(later) => Link::Name(later),
            None if field.aliases.iter().any(has) => Link::Alias,
            None if has(&field.name) => Link::Spelling,
            None => Link::Number,
        }
    }

    /// `None` if the column cannot take the values, and else whether it has the same type.
    fn fit(&self, column: &Column, field: &Field) -> Option<bool> {
        let is_json = *innermost(&field.kind) == Type::Json;
        fit(&column.kind, &field.kind)
            .filter(|_| self.is_early(column) || self.json.contains(&column.id) == is_json)
    }
}

fn fit(kind: &Kind, wanted: &Type) -> Option<bool> {
    match kind {
        Kind::Plain(has) => wider(has, wanted).map(|_| *has == type_name(wanted)),
        Kind::Nested(nested) => match (&**nested, wanted) {
            (Nested::Struct { .. }, Type::Struct(_)) => Some(true),
            (Nested::List { element, .. }, Type::List(new)) => fit(element, new),
            // The keys of a map cannot change.
            (Nested::Map { key: Kind::Plain(key), value, .. }, Type::Map(new_key, new)) => {
                wider(key, new_key).filter(|it| it == key).and(fit(value, new))
            }
            _ => None,
        },
    }
}

fn fields_of(field: &Field) -> &[Field] {
    if let Type::Struct(fields) = innermost(&field.kind) { fields } else { &[] }
}

fn shared_fields(column: &Column, field: &Field) -> usize {
    let names = BTreeSet::of(column.kind.columns().iter().map(|it| &it.name));
    fields_of(field).iter().filter(|it| names.contains(&it.name)).count()
}
