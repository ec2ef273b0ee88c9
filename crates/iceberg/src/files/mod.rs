//! The data files of a table, in Parquet.

mod copy;
mod layout;
mod leaf;
mod plan;

use std::sync::Arc;

use bytes::Bytes;
use kalda_schemas::columns::Cells;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::TypePtr;

pub use copy::Row;
pub(crate) use copy::Stored;
pub(crate) use plan::Plan;

use crate::Result;
use crate::schema::Schema;
use leaf::Leaf;

/// A file is in memory until it is stored, and a merge reads it as a whole.
pub(crate) const FILE_BYTES_MAX: usize = 32 << 20;
/// The size of the values that are encoded together, as one row group.
const GROUP_BYTES_MAX: usize = 12 << 20;

/// A file that is being written.
pub(crate) struct NewFile {
    writer: SerializedFileWriter<Vec<u8>>,
    leaves: Vec<Leaf>,
    /// The memory that the leaves use.
    buffered: usize,
}

/// A file that is not stored yet.
pub(crate) struct Finished {
    pub(crate) content: Bytes,
    pub(crate) footer: ParquetMetaData,
}

impl NewFile {
    pub(crate) fn new(schema: &Schema) -> Result<Self> {
        Self::of(layout::message(&schema.columns)?)
    }

    fn of(message: TypePtr) -> Result<Self> {
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            // A column with many different values soon gives up its dictionary, whose lookups are slow.
            .set_dictionary_page_size_limit(64 << 10);
        let writer = SerializedFileWriter::new(Vec::new(), message, Arc::new(properties.build()))?;
        let leaves = writer.schema_descr().columns().iter().map(|it| Leaf::new(it));
        Ok(Self { leaves: leaves.collect::<Result<_>>()?, writer, buffered: 0 })
    }

    /// Adds a row. `plan` is for the schema of this file, and for the fields of the cells.
    pub(crate) fn add(&mut self, plan: &Plan, cells: &Cells) -> Result<()> {
        let added = plan.shred(cells, &mut self.leaves);
        self.on_added(added)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.writer.bytes_written() + self.buffered >= FILE_BYTES_MAX
    }

    /// `None` if it has no row.
    pub(crate) fn finish(mut self) -> Result<Option<Finished>> {
        self.flush()?;
        let footer = self.writer.finish()?;
        let content = std::mem::take(self.writer.inner_mut()).into();
        Ok((footer.file_metadata().num_rows() > 0).then_some(Finished { content, footer }))
    }

    fn on_added(&mut self, bytes: usize) -> Result<()> {
        self.buffered += bytes;
        if self.buffered >= GROUP_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        if std::mem::take(&mut self.buffered) == 0 {
            return Ok(());
        }
        let mut group = self.writer.next_row_group()?;
        for leaf in &mut self.leaves {
            let mut column = group.next_column()?.expect("each leaf has a column");
            leaf.write(column.untyped())?;
            column.close()?;
        }
        group.close()?;
        Ok(())
    }
}
