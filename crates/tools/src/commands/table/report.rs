//! Prints what a comparison has found.

use std::collections::BTreeMap;

use kalda_extensions::jobs::JobStatus;
use kalda_iceberg::Field;
use serde_json::{Map, Value, json};

use super::compare::{Column, Columns};
use super::join::{Fault, Findings};
use super::values::{show, split};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{counted, print};
use crate::table::render;

/// A longer value is cut, except in JSON.
const SHOWN_MAX: usize = 60;

pub(super) struct Report<'a> {
    pub(super) table: &'a str,
    /// All columns of the table.
    pub(super) fields: &'a [Field],
    pub(super) columns: &'a Columns,
    pub(super) findings: Findings,
    /// Why a value of the export does not fit, by its column.
    pub(super) flaws: BTreeMap<usize, String>,
    pub(super) job: Option<JobStatus>,
}

impl Fault {
    /// Its name in JSON, its words in a summary, and its cells for the table and the export.
    fn words(self) -> (&'static str, &'static str, [&'static str; 2]) {
        match self {
            Self::Values => ("different", "with other values", ["", ""]),
            Self::OnlyInTable => ("onlyInTable", "only in the table", ["(a row)", "(none)"]),
            Self::OnlyInExport => ("onlyInExport", "only in the export", ["(none)", "(a row)"]),
            Self::RepeatedInTable => {
                ("repeatedInTable", "whose key the table repeats", ["(several rows)", "-"])
            }
            Self::RepeatedInExport => {
                ("repeatedInExport", "whose key the export repeats", ["-", "(several rows)"])
            }
        }
    }
}

impl Report<'_> {
    /// Fails if a row differs.
    pub(super) fn print(&self, parsed: &Parsed) -> Outcome {
        let (keys, others) = self.columns.all.split_at(self.columns.key_count);
        let (mut rows, mut details) = (Vec::new(), Vec::new());
        for ((key, fault), differences) in &self.findings.first {
            let key = Map::from_iter(
                keys.iter()
                    .zip(split(key))
                    .map(|(column, value)| (column.name.clone(), show(column.kind(), value))),
            );
            let name =
                Vec::from_iter(key.iter().map(|(name, value)| format!("{name}={}", cell(value))))
                    .join(" ");
            let ((word, _, [own, other]), mut columns) = (fault.words(), Map::new());
            rows.extend(
                differences.is_empty().then(|| [&name, "-", own, other].map(str::to_owned).into()),
            );
            for (at, own, other) in differences {
                let [own, other] = [own, other].map(|value| show(others[*at].kind(), value));
                rows.push(vec![name.clone(), others[*at].name.clone(), cell(&own), cell(&other)]);
                columns.insert(others[*at].name.clone(), json!({ "table": own, "export": other }));
            }
            details.push(json!({ "key": key, "kind": word, "columns": columns }));
        }
        let Findings { equal, counts, by_column, .. } = &self.findings;
        let data = json!({
            "table": self.table,
            "equal": equal,
            "counts": Value::from_iter(counts.iter().map(|(fault, count)| (fault.words().0, *count))),
            "columns": Value::from_iter(by_column.iter().map(|(at, count)| (&others[*at].name, *count))),
            "notCompared": self.left_out(),
            "differences": details,
        });
        let listed = if rows.is_empty() {
            String::new()
        } else {
            render(&["KEY", "COLUMN", "TABLE", "EXPORT"], &rows) + "\n"
        };
        let printed = print(Format::of(parsed)?, &(listed + &self.summary(others)), &data);
        self.notes().iter().for_each(|note| complain!("{note}"));
        if counts.is_empty() { printed } else { Err(Failure::Code(1)) }
    }

    fn summary(&self, others: &[Column]) -> String {
        let Findings { equal, counts, by_column, first, .. } = &self.findings;
        if counts.is_empty() {
            let columns = counted(self.columns.all.len() as u64, "column");
            return format!(
                "The table {} equals the export in {} and {columns}.",
                self.table,
                counted(*equal, "row")
            );
        }
        let faults = counts
            .iter()
            .map(|(fault, count)| format!("{} {}", counted(*count, "row"), fault.words().1));
        let mut text = format!(
            "The table {} differs from the export: {}; {equal} equal.",
            self.table,
            Vec::from_iter(faults).join(", ")
        );
        let columns = by_column
            .iter()
            .map(|(at, count)| format!("{} ({count})", others[*at].name.escape_debug()));
        if !by_column.is_empty() {
            text += &format!("\nColumns that differ: {}.", Vec::from_iter(columns).join(", "));
        }
        if (first.len() as u64) < counts.values().sum() {
            text += "\n--limit names more keys.";
        }
        text
    }

    /// The columns that only the table has.
    fn left_out(&self) -> Vec<&str> {
        let is_compared = |field: &Field| {
            self.columns.all.iter().any(|column| column.field.as_ref() == Some(field))
        };
        let own = self.fields.iter().filter(|field| {
            !field.name.starts_with("_kafka_")
                && field.name != "_other_properties"
                && !is_compared(field)
        });
        own.map(|field| &*field.name).collect()
    }

    fn notes(&self) -> Vec<String> {
        let (all, left_out) = (&self.columns.all, self.left_out());
        let mut notes = Vec::from_iter(
            self.flaws
                .iter()
                .map(|(at, why)| format!("In the column {:?}, {}.", all[*at].name, why)),
        );
        let missing = Vec::from_iter(
            all[self.columns.key_count..].iter().filter(|it| it.field.is_none()).map(|it| &it.name),
        );
        if !missing.is_empty() {
            notes.push(format!("The table lacks the columns {missing:?}, which count as null."));
        }
        if !left_out.is_empty() {
            notes.push(format!("Not compared, because the export lacks them: {left_out:?}."));
        }
        if let Some(job) = self.job.as_ref().filter(|_| !self.findings.counts.is_empty()) {
            notes.push(format!("Rows also differ if the export and the table are of different moments. The table's job: {}", job.detail));
        }
        notes
    }
}

fn cell(value: &Value) -> String {
    let text = value.to_string();
    if text.chars().count() > SHOWN_MAX { format!("{text:.SHOWN_MAX$}…") } else { text }
}
