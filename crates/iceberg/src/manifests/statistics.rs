//! The counts and bounds of a data file, with which readers skip it.
//!
//! <https://iceberg.apache.org/spec/#binary-single-value-serialization>

use std::ops::RangeInclusive;

use parquet::basic::ConvertedType;
use parquet::file::statistics::Statistics;
use serde_json::json;

use super::{DataFile, Pair, no_figures};
use crate::files::Finished;
use crate::files::positions::PATH_ID;

/// Only so many columns have figures, as in Iceberg's Java library.
const COLUMNS_MAX: usize = 100;

/// A bound that sorts as its column does, and its bytes.
type Bound = (i64, Vec<u8>);

impl DataFile {
    pub(crate) fn new(path: String, file: &Finished) -> Self {
        let (about, groups) = (file.footer.file_metadata(), file.footer.row_groups());
        let record_count = about.num_rows().unsigned_abs();
        let (mut values, mut nulls, mut lower, mut upper) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let columns = about.schema_descr().columns().iter().enumerate();
        let mut plain = Vec::from_iter(
            columns.filter(|(_, it)| it.max_rep_level() == 0 && it.get_basic_info().has_id()),
        );
        plain.sort_by_key(|(_, it)| it.path().parts().len());
        let mut sizes = Vec::new();
        for (at, column) in plain.into_iter().take(COLUMNS_MAX) {
            let key = column.get_basic_info().id();
            let size = groups.iter().map(|it| it.column(at).compressed_size().unsigned_abs()).sum();
            sizes.push(Pair { key, value: size });
            let of_group = |group: &parquet::file::metadata::RowGroupMetaData| {
                let statistics = group.column(at).statistics()?;
                let nulls = statistics.null_count_opt()?;
                let has_values = nulls < group.num_rows().unsigned_abs();
                Some((nulls, has_values.then(|| bounds(statistics, column.converted_type()))))
            };
            let Some(all) = groups.iter().map(of_group).collect::<Option<Vec<_>>>() else {
                continue;
            };
            values.push(Pair { key, value: record_count });
            nulls.push(Pair { key, value: all.iter().map(|it| it.0).sum() });
            // One group without bounds leaves the file without them.
            let all = all
                .into_iter()
                .filter_map(|it| it.1)
                .collect::<Option<Vec<_>>>()
                .unwrap_or_default();
            lower.extend(
                all.iter().map(|it| &it.0).min().map(|it| Pair { key, value: readable(&it.1) }),
            );
            upper.extend(
                all.iter().map(|it| &it.1).max().map(|it| Pair { key, value: readable(&it.1) }),
            );
        }
        Self {
            content: 0,
            file_path: path,
            file_format: "PARQUET".to_owned(),
            partition: json!({}),
            record_count,
            file_size_in_bytes: file.content.len() as u64,
            column_sizes: Some(sizes),
            nan_value_counts: no_figures(),
            value_counts: Some(values),
            null_value_counts: Some(nulls),
            lower_bounds: Some(lower),
            upper_bounds: Some(upper),
        }
    }

    /// As a file that deletes rows of data files with these paths. Readers apply it only there.
    pub(crate) fn deleting_in(self, paths: RangeInclusive<&String>) -> Self {
        let [lower_bounds, upper_bounds] = [paths.start(), paths.end()]
            .map(|path| Some(vec![Pair { key: PATH_ID, value: readable(path.as_bytes()) }]));
        Self { content: 1, lower_bounds, upper_bounds, ..self }
    }

    /// The figures are most of its memory.
    pub(crate) fn without_figures(self) -> Self {
        Self {
            file_path: self.file_path,
            record_count: self.record_count,
            file_size_in_bytes: self.file_size_in_bytes,
            ..Self::default()
        }
    }

    pub(crate) fn lower_bound(&self, id: i32) -> Option<Vec<u8>> {
        bound(self.lower_bounds.as_deref()?, id)
    }

    pub(crate) fn has_only_nulls(&self, id: i32) -> bool {
        self.null_value_counts
            .iter()
            .flatten()
            .any(|it| it.key == id && it.value == self.record_count)
    }
}

/// Of integers, times and short texts.
fn bounds(statistics: &Statistics, kind: ConvertedType) -> Option<(Bound, Bound)> {
    let (min, max) = match statistics {
        _ if kind == ConvertedType::DECIMAL
            || !statistics.min_is_exact()
            || !statistics.max_is_exact() =>
        {
            return None;
        }
        Statistics::Int32(it) => ((*it.min_opt()?).into(), (*it.max_opt()?).into()),
        Statistics::Int64(it) => (*it.min_opt()?, *it.max_opt()?),
        Statistics::ByteArray(_) if kind == ConvertedType::UTF8 => (0, 0),
        _ => return None,
    };
    Some(((min, statistics.min_bytes_opt()?.to_vec()), (max, statistics.max_bytes_opt()?.to_vec())))
}

fn readable(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

fn bound(all: &[Pair<String>], id: i32) -> Option<Vec<u8>> {
    let text = &all.iter().find(|it| it.key == id)?.value;
    let bytes = text.strip_prefix("0x").and_then(|it| hex::decode(it).ok());
    Some(bytes.unwrap_or_else(|| text.clone().into_bytes()))
}
