//! The data files of a table, in Parquet.

mod assembly;
mod copy;
mod layout;
mod leaf;
mod plan;
pub(crate) mod positions;

use std::sync::Arc;

use bytes::Bytes;
use kalda_schemas::columns::Cells;
use parquet::basic::{Compression, Type as Physical, ZstdLevel};
use parquet::column::writer::get_column_writer;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{SerializedFileWriter, SerializedPageWriter, TrackedWrite};
use parquet::schema::types::{ColumnDescPtr, SchemaDescriptor, TypePtr};

pub use copy::Row;
pub(crate) use copy::Stored;
pub(crate) use plan::Plan;

use crate::schema::Schema;
use crate::{Result, cores};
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
    /// Empty ones, whose memory is used again.
    batches: Vec<Batch>,
}

/// Rows for a [`NewFile`], which another thread collects.
pub(crate) struct Batch {
    leaves: Vec<Leaf>,
    /// The memory that they use.
    pub(crate) bytes: usize,
}

impl Batch {
    /// See [`NewFile::add`].
    pub(crate) fn add(&mut self, plan: &Plan, cells: &Cells) {
        self.bytes += plan.shred(cells, &mut self.leaves);
    }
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
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            // A column with many different values soon gives up its dictionary, whose lookups are slow.
            .set_dictionary_page_size_limit(64 << 10);
        // Bounds leave out NaN, so DuckDB would skip rows that match.
        for column in SchemaDescriptor::new(Arc::clone(&message)).columns() {
            if matches!(column.physical_type(), Physical::FLOAT | Physical::DOUBLE) {
                properties = properties
                    .set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
        }

        let writer = SerializedFileWriter::new(Vec::new(), message, Arc::new(properties.build()))?;
        Ok(Self {
            leaves: leaves(writer.schema_descr())?,
            writer,
            buffered: 0,
            batches: Vec::new(),
        })
    }

    pub(crate) fn batch(&mut self) -> Result<Batch> {
        let new = || Ok(Batch { leaves: leaves(self.writer.schema_descr())?, bytes: 0 });
        self.batches.pop().map_or_else(new, Ok)
    }

    /// Adds the rows of one of its batches.
    pub(crate) fn append(&mut self, mut batch: Batch) -> Result<()> {
        self.leaves.iter_mut().zip(&mut batch.leaves).for_each(|(own, new)| own.append(new));
        let bytes = std::mem::take(&mut batch.bytes);
        self.batches.push(batch);
        self.on_added(bytes)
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
        use_type_order(self.writer.inner_mut(), self.leaves.len());
        let content = std::mem::take(self.writer.inner_mut()).into();
        Ok((footer.file_metadata().num_rows() > 0).then_some(Finished { content, footer }))
    }

    fn on_added(&mut self, bytes: usize) -> Result<()> {
        self.buffered += bytes;
        if self.buffered >= GROUP_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.buffered);
        if bytes == 0 {
            return Ok(());
        }
        let properties = self.writer.properties();
        let encode = |(leaf, column): (&mut Leaf, &ColumnDescPtr)| -> Result<_> {
            let mut chunk = TrackedWrite::new(Vec::new());
            let pages = Box::new(SerializedPageWriter::new(&mut chunk));
            let mut writer = get_column_writer(Arc::clone(column), Arc::clone(properties), pages);
            leaf.write(&mut writer)?;
            let closed = writer.close()?;
            Ok((Bytes::from(chunk.into_inner()?), closed))
        };
        let columns = self.leaves.iter_mut().zip(self.writer.schema_descr().columns());
        let chunks = cores::spread(cores::threads_for(bytes), columns, encode);
        let mut group = self.writer.next_row_group()?;
        for chunk in chunks {
            let (chunk, closed) = chunk?;
            group.append_column(&chunk, closed)?;
        }
        group.close()?;
        Ok(())
    }
}

fn leaves(schema: &SchemaDescriptor) -> Result<Vec<Leaf>> {
    schema.columns().iter().map(|column| Leaf::new(column)).collect()
}

/// The crate `parquet` declares `IEEE_754_TOTAL_ORDER` for floats, and has no option for the older order. Readers that
/// do not know it refuse the whole file: <https://github.com/pola-rs/polars/issues/27893>. Without bounds, both mean the same.
fn use_type_order(file: &mut [u8], columns: usize) {
    // A union of Thrift with an empty struct in its field 1 or 2.
    const TYPE_ORDER: [u8; 3] = [0x1c, 0, 0];
    const TOTAL_ORDER: [u8; 3] = [0x2c, 0, 0];
    // The orders are the last field of the footer. Its end, its length and `PAR1` follow.
    let end = file.len() - 9;
    for order in file[end - columns * TYPE_ORDER.len()..end].as_chunks_mut::<3>().0 {
        assert!([TYPE_ORDER, TOTAL_ORDER].contains(order), "the footer ends with the orders");
        *order = TYPE_ORDER;
    }
}
