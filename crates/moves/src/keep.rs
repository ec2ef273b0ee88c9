//! Which backups stay, and the removal of the others.
//!
//! It needs no lock. A running backup has a higher number than any finished one, and uses only its
//! own packs and those of the newest finished backup, which always stays. So a pack that no kept
//! backup uses, and that does not belong to a higher number, will never be used again.

use std::collections::BTreeSet;
use std::str::FromStr;

use crate::{Repository, Result, Summary};

/// Which backups stay. The newest always does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keep {
    /// This many.
    Count(usize),
    /// All that a restore needs to go back this many milliseconds from the newest.
    Age(i64),
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let count = text.parse().ok().filter(|count| *count > 0).map(Self::Count);
        count.or(duration_ms(text).map(Self::Age)).ok_or_else(|| {
            format!("{text} is neither a number of backups, such as 7, nor a time, such as 30d")
        })
    }
}

/// The milliseconds of `30s`, `15m`, `6h` or `7d`.
#[must_use]
pub fn duration_ms(text: &str) -> Option<i64> {
    let units = [('s', 1000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)];
    let (number, unit_ms) =
        units.into_iter().find_map(|(unit, ms)| Some((text.strip_suffix(unit)?, ms)))?;
    number.parse::<i64>().ok().filter(|number| *number > 0)?.checked_mul(unit_ms)
}

impl Keep {
    /// How many of the oldest backups go.
    fn surplus(self, backups: &[Summary]) -> usize {
        match (self, backups.last()) {
            (_, None) => 0,
            (Self::Count(count), _) => backups.len().saturating_sub(count.max(1)),
            (Self::Age(age_ms), Some(newest)) => {
                let from_ms = newest.time_ms.saturating_sub(age_ms);
                let old = backups.iter().take_while(|backup| backup.time_ms <= from_ms);
                old.count().saturating_sub(1)
            }
        }
    }
}

impl Repository {
    /// Removes the backups that `keep` does not keep, and what interrupted backups have left. Returns
    /// the number of removed backups.
    ///
    /// # Errors
    /// The store fails, or the manifest of a kept backup is damaged.
    pub async fn prune(&self, keep: Option<Keep>) -> Result<usize> {
        let numbers = self.numbers().await?;
        let Some(&newest) = numbers.last() else { return Ok(0) };
        let surplus = match keep {
            None => 0,
            Some(Keep::Count(count)) => numbers.len().saturating_sub(count.max(1)),
            Some(age) => age.surplus(&self.summaries(&numbers).await?),
        };
        let (removed, kept) = numbers.split_at(surplus);
        // A backup inherits only from the one before it. So if the oldest kept one does not use an older
        // pack, no later one does. Leftovers between it and the newest wait for a later call.
        let oldest = keep.map(|_| kept[0]);
        let is_in_question =
            |number| number == newest || oldest.is_some_and(|oldest| number <= oldest);
        let mut used = BTreeSet::new();
        for number in &oldest.into_iter().chain([newest]).collect::<BTreeSet<_>>() {
            let manifest = self.manifest(*number).await?;
            let packs: BTreeSet<_> = manifest.pieces().map(|piece| piece.pack).collect();
            used.extend(packs.into_iter().map(|pack| pack.key()));
        }
        // Manifests go first, so that no backup is listed whose records are missing.
        for number in removed {
            self.delete_manifest(*number).await?;
        }
        for (number, object) in self.packs().await? {
            if is_in_question(number) && !used.contains(&object.key) {
                self.delete(&object.key).await?;
            }
        }
        Ok(removed.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_keeps_the_backup_before_it() {
        let backups =
            [0, 1000, 5000, 9000].map(|time_ms| Summary { time_ms, ..Summary::default() });
        for (text, surplus) in [("1", 3), ("9", 0), ("4s", 2), ("5s", 1), ("9s", 0), ("1d", 0)] {
            assert_eq!(text.parse::<Keep>().unwrap().surplus(&backups), surplus, "{text}");
        }
        for text in ["0", "0d", "-1h", "", "d", "7 days", "9223372036854775807d"] {
            assert!(text.parse::<Keep>().is_err(), "{text}");
        }
    }
}
