//! Files that delete rows of data files by their numbers.
//!
//! <https://iceberg.apache.org/spec/#position-delete-files>

use std::collections::BTreeMap;

use kalda_schemas::columns::Cell;
use parquet::schema::parser::parse_message_type;

use super::{Finished, NewFile};
use crate::Result;

/// The ids of the two columns.
pub(crate) const PATH_ID: i32 = 2_147_483_546;
pub(super) const POSITION_ID: i32 = 2_147_483_545;

/// The numbers of some rows, by the path of their data file.
pub(crate) type RowsByFile = BTreeMap<String, Vec<usize>>;

/// `None` without rows. The rows of each file are sorted.
pub(crate) fn write(all: &RowsByFile) -> Result<Option<Finished>> {
    let message = format!(
        "message table {{ required binary file_path (STRING) = {PATH_ID}; required int64 pos = {POSITION_ID}; }}"
    );
    let mut file = NewFile::of(parse_message_type(&message)?.into())?;
    for (path, row) in all.iter().flat_map(|(path, rows)| rows.iter().map(move |row| (path, row))) {
        let bytes = &mut path.as_bytes();
        let added = file.leaves[0].add(0, Cell::Bytes(path.len()), bytes)
            + file.leaves[1].add(0, Cell::Integer(*row as i64), bytes);
        file.on_added(added)?;
    }
    file.finish()
}
