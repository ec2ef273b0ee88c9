//! Distributes the values of a row to the Parquet columns of a file.

use std::collections::BTreeMap;
use std::ops::Range;

use kalda_model::Tree as _;
use kalda_schemas::columns::{Cell, Cells, Field, Type};

use super::layout::leaves;
use super::leaf::{Leaf, Levels};
use crate::schema::{Column, Kind, Nested, Schema};

/// The most values and nulls that the lists and maps of one record may add to a file.
const PLACES_MAX: usize = 4_000_000;

/// Where the values of one kind of record go.
#[derive(Debug)]
pub(crate) struct Plan {
    root: Node,
    /// The most columns that an element of a list or a map has.
    widest: usize,
}

#[derive(Debug)]
struct Node {
    leaves: Range<usize>,
    /// In the order of the cells.
    inner: Vec<Self>,
    /// The leaves of a struct for which the record has no field.
    absent: Vec<usize>,
    /// 0 for the key of a map, which cannot be null, and else 1.
    step: i16,
}

struct Cursor<'a> {
    cells: std::slice::Iter<'a, Cell>,
    bytes: &'a [u8],
    leaves: &'a mut [Leaf],
    added: usize,
}

impl Plan {
    /// The `fields` have the names of their columns in `schema`.
    pub(crate) fn new(schema: &Schema, fields: &[Field]) -> Self {
        let mut widest = 0;
        Self { root: Node::of_struct(&schema.columns, fields, 0, &mut widest), widest }
    }

    /// An empty element needs one byte in a record, but a null in each of its columns.
    pub(crate) fn check_size(&self, cells: &Cells) -> Result<(), String> {
        match cells.items.saturating_mul(self.widest) <= PLACES_MAX {
            true => Ok(()),
            false => Err(format!("its lists and maps exceed the limit of {PLACES_MAX} values")),
        }
    }

    /// Returns the memory that the row takes.
    pub(super) fn shred(&self, cells: &Cells, leaves: &mut [Leaf]) -> usize {
        let mut cursor =
            Cursor { cells: cells.cells.iter(), bytes: &cells.bytes, leaves, added: 0 };
        cursor.fields(&self.root, Levels::default(), 0);
        cursor.added
    }
}

impl Node {
    fn of_struct(columns: &[Column], fields: &[Field], first: usize, widest: &mut usize) -> Self {
        let by_name = BTreeMap::of(columns.iter().enumerate().map(|(at, it)| (&it.name, at)));
        let mut end = first;
        let next = |it: &Column| {
            let start = end;
            end += leaves(&it.kind);
            start..end
        };
        let mut ranges = Vec::from_iter(columns.iter().map(next));
        let node = |field: &Field| {
            let at = by_name[&field.name];
            Self::of(&columns[at].kind, &field.kind, std::mem::take(&mut ranges[at]).start, widest)
        };
        let inner = fields.iter().map(node).collect();
        Self { leaves: first..end, inner, absent: ranges.into_iter().flatten().collect(), step: 1 }
    }

    fn of(kind: &Kind, of_field: &Type, first: usize, widest: &mut usize) -> Self {
        let nested = if let Kind::Nested(nested) = kind { Some(&**nested) } else { None };
        let inner = match (nested, of_field) {
            (Some(Nested::Struct { fields }), Type::Struct(own)) => {
                return Self::of_struct(fields, own, first, widest);
            }
            (Some(Nested::List { element, .. }), Type::List(own)) => {
                vec![Self::of(element, own, first, widest)]
            }
            (Some(Nested::Map { key, value, .. }), Type::Map(own_key, own)) => {
                let key = Self { step: 0, ..Self::of(key, own_key, first, widest) };
                let value = Self::of(value, own, key.leaves.end, widest);
                vec![key, value]
            }
            _ => Vec::new(),
        };
        let leaves = first..first + leaves(kind);
        *widest = leaves.len().max(*widest);
        Self { leaves, inner, absent: Vec::new(), step: 1 }
    }
}

impl Cursor<'_> {
    /// `depth` is the number of lists and maps around the value.
    fn value(&mut self, node: &Node, at: Levels, depth: i16) {
        let inside = Levels { definition: at.definition + node.step, ..at };
        match *self.cells.next().expect("each field has a cell") {
            Cell::Null => self.skip(node.leaves.clone(), at),
            Cell::Struct => self.fields(node, inside, depth),
            Cell::Items(0) => self.skip(node.leaves.clone(), inside),
            Cell::Items(count) => {
                for index in 0..count {
                    let repetition = if index == 0 { at.repetition } else { depth + 1 };
                    let item = Levels { definition: inside.definition + 1, repetition };
                    self.fields(node, item, depth + 1);
                }
            }
            cell => {
                self.added +=
                    self.leaves[node.leaves.start].add(at.repetition, cell, &mut self.bytes)
            }
        }
    }

    fn fields(&mut self, node: &Node, at: Levels, depth: i16) {
        node.inner.iter().for_each(|inner| self.value(inner, at, depth));
        self.skip(node.absent.iter().copied(), at);
    }

    fn skip(&mut self, leaves: impl Iterator<Item = usize>, at: Levels) {
        leaves.for_each(|index| self.added += self.leaves[index].skip(at));
    }
}
