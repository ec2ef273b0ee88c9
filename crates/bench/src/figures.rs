//! Figures: medians with their range, and a description of the machine.

use std::fmt;
use std::fs;
use std::process::Child;
use std::time::{Duration, Instant};

use super::Outcome;

/// The latency of a system that the load has saturated. A number would only tell how long the run was.
pub(crate) const SATURATED: f64 = f64::INFINITY;
/// No figure counts if the host has taken more than this part of the processors.
const STOLEN_MAX: f64 = 0.1;
pub(crate) const TOO_MUCH_STOLEN: &str = "the host took more than a tenth of the processors";

/// Repeated measurements of one figure.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples(Vec<f64>);

impl Samples {
    /// Adds a sample.
    pub(crate) fn push(&mut self, sample: f64) {
        self.0.push(sample);
    }

    /// Adds a time in ms.
    pub(crate) fn push_ms(&mut self, time: Duration) {
        self.push(time.as_secs_f64() * 1e3);
    }

    /// The median.
    pub(crate) fn median(&self) -> Option<f64> {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        let middle = sorted.len() / 2;
        match sorted.len() % 2 {
            _ if sorted.is_empty() => None,
            0 => Some(f64::midpoint(sorted[middle - 1], sorted[middle])),
            _ => Some(sorted[middle]),
        }
    }

    /// The ratios of these samples to those of `other`, where that is not zero.
    pub(crate) fn by(&self, other: &Self) -> Self {
        let pairs = self.0.iter().zip(&other.0).filter(|(_, b)| b.is_finite());
        Self(pairs.map(|(a, b)| a / b).filter(|it| it.is_finite()).collect())
    }
}

/// `median [min..max]`.
impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(median) = self.median() else { return f.write_str("not measured") };
        if median == SATURATED {
            return f.write_str("did not keep up");
        }
        let min = self.0.iter().copied().fold(f64::INFINITY, f64::min);
        let max = self.0.iter().copied().fold(f64::NEG_INFINITY, f64::max);
        if self.0.len() == 1 {
            return write!(f, "{median:.*}", digits(median));
        }
        let digits = digits(median);
        if max == SATURATED {
            return write!(f, "{median:.digits$} [{min:.digits$}..did not keep up]");
        }
        write!(f, "{median:.digits$} [{min:.digits$}..{max:.digits$}]")
    }
}

impl FromIterator<f64> for Samples {
    fn from_iter<I: IntoIterator<Item = f64>>(samples: I) -> Self {
        Self(samples.into_iter().collect())
    }
}

/// The number of digits after the decimal point.
fn digits(median: f64) -> usize {
    match median.abs() {
        large if large >= 100.0 => 0,
        middle if middle >= 10.0 => 1,
        _ => 2,
    }
}

/// The user and system time of all threads of a process so far, in seconds.
pub(crate) fn cpu_seconds(process: &Child) -> Outcome<f64> {
    user_and_system(process.id(), 14)
}

/// The same for all commands that this process has waited for.
pub(crate) fn cpu_seconds_of_commands() -> Outcome<f64> {
    user_and_system(std::process::id(), 16)
}

/// The sum of a field and the next one: <https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html>
fn user_and_system(process: u32, field: usize) -> Outcome<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The second field, the name in parentheses, may contain blanks.
    let (_, fields) = stat.rsplit_once(')').ok_or("/proc/PID/stat has no name")?;
    let ticks: Vec<u64> = fields
        .split_whitespace()
        .skip(field - 3)
        .take(2)
        .map(str::parse)
        .collect::<Result<_, _>>()?;
    const TICKS_PER_SECOND: f64 = 100.0;
    Ok(ticks.iter().sum::<u64>() as f64 / TICKS_PER_SECOND)
}

/// The time in seconds that the host has taken from the processors of this virtual machine.
pub(crate) fn stolen_seconds() -> Outcome<f64> {
    processor_seconds(8)
}

/// A column of the sum over all processors: <https://man7.org/linux/man-pages/man5/proc_stat.5.html>
fn processor_seconds(column: usize) -> Outcome<f64> {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks = stat.split_whitespace().nth(column).ok_or("/proc/stat is too short")?;
    Ok(ticks.parse::<f64>()? / TICKS_PER_SECOND)
}

/// The result of `work`, or `None` if the host has taken too much of the processors meanwhile.
pub(crate) fn unless_stolen<T>(work: impl FnOnce() -> Outcome<T>) -> Outcome<Option<T>> {
    let (started, before) = (Instant::now(), stolen_seconds()?);
    let result = work()?;
    // The kernel counts in steps of 10 ms, which would disqualify very short work.
    let seconds = started.elapsed().as_secs_f64().max(0.1);
    let available = seconds * std::thread::available_parallelism()?.get() as f64;
    Ok((stolen_seconds()? - before <= STOLEN_MAX * available).then_some(result))
}

/// The TCP congestion control of this machine.
pub(crate) fn congestion_control() -> Outcome<String> {
    Ok(fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control")?.trim().to_owned())
}

/// A one-line description of the machine.
pub(crate) fn machine() -> Outcome<String> {
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split(": ").nth(1));
    let count = cpus.lines().filter(|line| line.starts_with("processor")).count();
    let memory = fs::read_to_string("/proc/meminfo")?;
    let kib = memory.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok());
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    Ok(format!(
        "{count} × {}, {} GiB, Linux {}",
        model.unwrap_or("unknown processor"),
        kib.unwrap_or(0) >> 20,
        kernel.trim()
    ))
}

#[cfg(test)]
mod tests {
    use super::Samples;

    #[test]
    fn medians_and_ratios() {
        let samples = Samples(vec![3.0, 1.0, 2.0]);
        assert_eq!(samples.to_string(), "2.00 [1.00..3.00]");
        assert_eq!(Samples(vec![1.0, 4.0]).to_string(), "2.50 [1.00..4.00]");
        assert_eq!(samples.by(&Samples(vec![1.0, 1.0, 1.0])).to_string(), "2.00 [1.00..3.00]");
        let once_saturated = Samples(vec![1.0, 2.0, super::SATURATED]);
        assert_eq!(once_saturated.to_string(), "2.00 [1.00..did not keep up]");
        assert_eq!(Samples::default().to_string(), "not measured");
    }
}
