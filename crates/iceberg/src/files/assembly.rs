//! Joins the Parquet columns of a stored file into rows. It is the reverse of a [`Plan`](super::Plan).

use std::ops::Range;

use kalda_schemas::columns::{Cell, Cells};

use super::Stored;
use super::copy::guarded;
use super::leaf::{Leaf, Levels};
use crate::Result;
use crate::schema::{Column, Kind, Nested, decimal};

/// A column, or a part of one.
struct Node {
    /// Empty if the file is older than the column.
    leaves: Range<usize>,
    /// 0 for the key of a map, which cannot be null, and else 1.
    step: i16,
    shape: Shape,
}

enum Shape {
    Plain {
        is_decimal: bool,
    },
    Struct(Vec<Node>),
    /// With the element of a list, or the key and the value of a map.
    Items(Vec<Node>),
}

/// A leaf, and how much of it has been read.
struct Cursor {
    leaf: Leaf,
    place: usize,
    value: usize,
}

impl Stored {
    /// Calls `visit` for each row in order, with its values of the `columns`.
    pub(crate) fn assemble(
        &self,
        columns: &[&Column],
        mut visit: impl FnMut(&Cells),
    ) -> Result<()> {
        let (mut positions, mut row) = (Vec::new(), Cells::default());
        let nodes =
            Vec::from_iter(columns.iter().map(|it| self.node(it.id, &it.kind, &mut positions)));
        guarded(|| {
            for group in 0..self.groups() {
                let cursor =
                    |at: &usize| Ok(Cursor { leaf: self.read(group, *at)?, place: 0, value: 0 });
                let mut cursors = positions.iter().map(cursor).collect::<Result<Vec<_>>>()?;
                for _ in 0..self.rows_in(group) {
                    row.clear();
                    nodes
                        .iter()
                        .for_each(|node| node.read(&mut cursors, Levels::default(), &mut row));
                    visit(&row);
                }
            }
            Ok(())
        })
    }

    /// Appends the positions of its leaves in the file.
    fn node(&self, id: i32, kind: &Kind, positions: &mut Vec<usize>) -> Node {
        let first = positions.len();
        let shape = match kind {
            Kind::Plain(name) => {
                positions.extend(self.position(id));
                Shape::Plain { is_decimal: decimal(name).is_some() }
            }
            Kind::Nested(nested) => match &**nested {
                Nested::Struct { fields } => Shape::Struct(
                    fields.iter().map(|it| self.node(it.id, &it.kind, positions)).collect(),
                ),
                Nested::List { element_id, element, .. } => {
                    Shape::Items(vec![self.node(*element_id, element, positions)])
                }
                Nested::Map { key_id, key, value_id, value, .. } => {
                    let key = Node { step: 0, ..self.node(*key_id, key, positions) };
                    Shape::Items(vec![key, self.node(*value_id, value, positions)])
                }
            },
        };
        Node { leaves: first..positions.len(), step: 1, shape }
    }
}

impl Node {
    /// `around` has the definition level of its parent, and the number of lists and maps around it.
    fn read(&self, cursors: &mut [Cursor], around: Levels, row: &mut Cells) {
        let first =
            |cursors: &[Cursor]| cursors[self.leaves.clone()].first().and_then(Cursor::levels);
        let inside = Levels { definition: around.definition + self.step, ..around };
        let Some(levels) = first(cursors) else { return row.cells.push(Cell::Null) };
        match &self.shape {
            Shape::Plain { is_decimal } => {
                let Cursor { leaf, place, value } = &mut cursors[self.leaves.start];
                match leaf.is_filled(levels) {
                    true => leaf.push(std::mem::replace(value, *value + 1), *is_decimal, row),
                    false => row.cells.push(Cell::Null),
                }
                *place += 1;
            }
            _ if levels.definition < inside.definition => self.skip(cursors, Cell::Null, row),
            Shape::Struct(fields) => {
                row.cells.push(Cell::Struct);
                fields.iter().for_each(|field| field.read(cursors, inside, row));
            }
            Shape::Items(_) if levels.definition == inside.definition => {
                self.skip(cursors, Cell::Items(0), row)
            }
            Shape::Items(parts) => {
                let item =
                    Levels { definition: inside.definition + 1, repetition: around.repetition + 1 };
                let (at, mut count) = (row.cells.len(), 0);
                row.cells.push(Cell::Items(0));
                while count == 0
                    || first(cursors).is_some_and(|next| next.repetition == item.repetition)
                {
                    parts.iter().for_each(|part| part.read(cursors, item, row));
                    count += 1;
                }
                row.cells[at] = Cell::Items(count);
            }
        }
    }

    /// A value without parts has one place in each leaf.
    fn skip(&self, cursors: &mut [Cursor], cell: Cell, row: &mut Cells) {
        cursors[self.leaves.clone()].iter_mut().for_each(|cursor| cursor.place += 1);
        row.cells.push(cell);
    }
}

impl Cursor {
    fn levels(&self) -> Option<Levels> {
        self.leaf.levels(self.place)
    }
}
