//! Converts a run of usual records on all free cores. These have schemas that the converter knows, and no flaw.

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::Rows;
use kalda_schemas::columns::Cells;
use kalda_schemas::{SelfDescribed, Side};

use super::{Converter, Planned, message_of};
use crate::files::{Batch, Plan};
use crate::head::{Head, Own};
use crate::{Result, cores, lookup};

/// With more jobs than threads, a thread that starts late holds up no other.
const JOBS_PER_THREAD: usize = 2;
/// A few bytes can decode to many values, so a run ends when its rows take this much memory.
const BYTES_MAX: usize = 8 << 20;
/// After an unusual record, the next run tries at least so many.
const RUN_MIN: usize = 16;

/// The rows of the first records of a job.
struct Done {
    batch: Batch,
    count: usize,
    /// The JSON of their keys, if the table compares keys.
    keys: Vec<Option<String>>,
}

impl Converter<'_> {
    /// Returns the number of records before the first unusual one.
    pub(super) fn add_run(&mut self, records: &[ConsumedRecord]) -> Result<usize> {
        if self.own != Own::Schema || self.last.is_none() {
            return Ok(0);
        }
        let records = &records[..records.len().min(self.run_max)];
        let threads = cores::threads_for(
            records.iter().flat_map(|it| &it.value).map(|value| value.len()).sum(),
        );
        let jobs = if threads == 1 { 1 } else { threads * JOBS_PER_THREAD };
        let parts = records.chunks(records.len().div_ceil(jobs));
        let batches = parts.clone().map(|_| self.file.batch()).collect::<Result<Vec<_>>>()?;
        let work = |(records, batch)| self.convert(records, batch, BYTES_MAX / jobs);
        let mut total = 0;
        for (records, Done { batch, count, keys }) in
            parts.clone().zip(cores::spread(threads, parts.zip(batches), work))
        {
            self.file.append(batch)?;
            for (at, record) in records[..count].iter().enumerate() {
                self.on_added(Head::of(record, keys.get(at).and_then(Option::as_deref)));
            }
            total += count;
            if count < records.len() {
                // The work on the later parts was in vain, so the next run tries less.
                self.run_max = total.max(RUN_MIN);
                return Ok(total);
            }
        }
        self.run_max = self.run_max.max(2 * total);
        Ok(total)
    }

    fn convert(&self, records: &[ConsumedRecord], batch: Batch, bytes_max: usize) -> Done {
        let (mut done, mut cells) = (Done { batch, count: 0, keys: Vec::new() }, Cells::default());
        let is_latest = self.wish.settings.rows == Rows::Latest;
        for record in records {
            let is_wrapped = [&record.key, &record.value]
                .into_iter()
                .flatten()
                .any(|data| SelfDescribed::may_be(data));
            if is_wrapped && self.unwraps
                || is_latest && record.key.is_none()
                || done.batch.bytes >= bytes_max
            {
                break;
            }
            let Some(key) = self.lookup.known_key(record) else { break };
            let Some(plan) = self.usual_row(Head::of(record, key.as_deref()), &mut cells) else {
                break;
            };
            done.batch.add(plan, &cells);
            done.count += 1;
            done.keys.extend(is_latest.then_some(key));
        }
        done
    }

    /// Sets the cells of a row, and returns their plan.
    fn usual_row(&self, head: Head<'_>, cells: &mut Cells) -> Option<&Plan> {
        let Some(value) = head.record.value.as_deref() else {
            head.begin(self.own, cells);
            return Some(&self.plain);
        };
        let framed = lookup::framed(head.record, value, Side::Value);
        let (_, found) =
            self.last.as_ref().filter(|(id, _)| *id == framed.map(|framed| framed.id))?;
        let (message, data) = message_of(found, framed, value)?;
        let Ok(Planned { columns, plan, deleted: None, .. }) =
            self.plans.get(&(found.id, message))?
        else {
            return None;
        };
        let head = Head {
            type_name: columns.name.as_deref(),
            ..head.with_schema(found, framed.is_some())
        };
        head.begin(self.own, cells);
        found.schema.read_cells(columns, data, cells).ok()?;
        (!cells.is_rounded && plan.check_size(cells).is_ok()).then_some(plan)
    }
}
