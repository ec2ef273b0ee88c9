//! The log levels of this process by module, which clients see as Kafka's `broker-loggers`.
//!
//! The binary sets up logging once for the whole process, and passes a function that applies new
//! levels.

mod modules;

use std::collections::BTreeMap;
use std::sync::OnceLock;

use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::incremental_alter_configs::AlterableConfig;
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

/// The logger of the authorizer, as in Kafka.
pub(crate) const AUDIT_LOGGER: &str = "kafka.authorizer.logger";
/// The logger whose level applies to all modules without their own.
pub const ROOT: &str = "root";

/// The other loggers: these crates and each of their modules.
const CRATES: [&str; 7] = [
    AUDIT_LOGGER,
    "kalda",
    "kalda_client",
    "kalda_partitions",
    "kalda_raft",
    "kalda_server",
    "kalda_storage",
];

/// Kafka's names of the levels. Nothing is logged at FATAL, so this level silences a module.
const NAMES: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// Levels by logger. [`ROOT`] is always present.
pub type LogLevels = BTreeMap<String, LevelFilter>;

type Apply = Box<dyn Fn(&LogLevels) + Send + Sync>;

static IN_FORCE: OnceLock<(Mutex<LogLevels>, Apply)> = OnceLock::new();

/// Allows clients to change the log levels of this process. `root` is the current level of all
/// modules. `apply` is called with all levels after each change.
pub fn manage_log_levels(root: LevelFilter, apply: impl Fn(&LogLevels) + Send + Sync + 'static) {
    let levels = LogLevels::from([(ROOT.to_owned(), root)]);
    // This fails only with two brokers in one process. The first one keeps control.
    let _first = IN_FORCE.set((Mutex::new(levels), Box::new(apply)));
}

/// All loggers with the names of their effective levels.
pub(crate) fn shown() -> Vec<(String, &'static str)> {
    let levels = match IN_FORCE.get() {
        Some((levels, _)) => levels.lock().clone(),
        None => LogLevels::from([(ROOT.to_owned(), LevelFilter::current())]),
    };
    let root = levels[ROOT];
    let crates = CRATES.map(|name| (name.to_owned(), root));
    let all: LogLevels = crates.into_iter().chain(levels).collect_tree();
    all.into_iter().map(|(logger, level)| (logger, name_of(level))).collect()
}

/// Applies the changes of a client, all or none.
pub(crate) fn alter(
    changes: &[AlterableConfig],
    is_dry_run: bool,
) -> Result<(), (ErrorCode, String)> {
    let Some((levels, apply)) = IN_FORCE.get() else {
        let text = "The log levels of this process cannot be changed while it runs.";
        return Err((ErrorCode::InvalidRequest, text.to_owned()));
    };
    let mut levels = levels.lock();
    let altered = altered(&levels, changes)?;
    if !is_dry_run && *levels != altered {
        apply(&modules::with_present_names(&altered));
        *levels = altered;
        for change in changes {
            let level = levels.get(&change.name).copied().map(name_of);
            let level = level.unwrap_or("the level of its parent logger");
            tracing::warn!("the log level of {} is now {level}", change.name);
        }
    }
    Ok(())
}

/// The levels after a change (`RuntimeLoggerManager`).
fn altered(now: &LogLevels, changes: &[AlterableConfig]) -> Result<LogLevels, (ErrorCode, String)> {
    let mut levels = now.clone();
    for AlterableConfig { name, config_operation, value } in changes {
        let is_in = |known: &str| {
            let rest = name.strip_prefix(known);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
        };
        let is_known = name == ROOT || CRATES.iter().any(|known| is_in(known));
        let (is_set, operation) = match config_operation {
            0 => (true, None),
            1 => (false, None),
            2 => (false, Some("APPEND".to_owned())),
            3 => (false, Some("SUBTRACT".to_owned())),
            other => (false, Some(format!("Unknown ({other})"))),
        };
        if let Some(operation) = operation {
            let text =
                format!("{operation} operation is not allowed for the BROKER_LOGGER resource");
            return Err((ErrorCode::InvalidRequest, text));
        }
        if !is_known {
            let text = format!("Logger {name} does not exist!");
            return Err((ErrorCode::InvalidConfig, text));
        }
        if is_set {
            let value = value.as_deref().unwrap_or_default();
            let Some((_, level)) = NAMES.iter().find(|(known, _)| *known == value) else {
                let valid = NAMES.map(|(known, _)| known).join(", ");
                let text = format!(
                    "Cannot set the log level of {name} to {value} as it is not a supported log level. Valid log levels are {valid}"
                );
                return Err((ErrorCode::InvalidConfig, text));
            };
            levels.insert(name.clone(), *level);
        } else if name == ROOT {
            let text = "Removing the log level of the root logger is not allowed";
            return Err((ErrorCode::InvalidRequest, text.to_owned()));
        } else {
            levels.remove(name);
        }
    }
    Ok(levels)
}

fn name_of(level: LevelFilter) -> &'static str {
    let known = NAMES.iter().find(|(_, known)| *known == level);
    known.map_or("FATAL", |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_set_and_removed_and_unknown_loggers_are_refused() {
        let now = LogLevels::from([(ROOT.to_owned(), LevelFilter::INFO)]);
        let change = |name: &str, operation: i8, value: Option<&str>| AlterableConfig {
            name: name.to_owned(),
            config_operation: operation,
            value: value.map(str::to_owned),
        };
        let alter = |changes: &[AlterableConfig]| altered(&now, changes);
        let set = alter(&[change("kalda_server::quorum", 0, Some("DEBUG"))]).unwrap();
        assert_eq!(set["kalda_server::quorum"], LevelFilter::DEBUG);
        assert_eq!(altered(&set, &[change("kalda_server::quorum", 1, None)]), Ok(now.clone()));
        let refused = |name: &str, operation: i8, value: Option<&str>| {
            alter(&[change(name, operation, value)]).unwrap_err()
        };
        assert_eq!(refused("kalda_serve", 0, Some("INFO")).0, ErrorCode::InvalidConfig);
        let (code, text) = refused(ROOT, 0, Some("info"));
        assert_eq!(code, ErrorCode::InvalidConfig);
        assert!(text.ends_with("Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"));
        assert_eq!(refused(ROOT, 1, None).0, ErrorCode::InvalidRequest);
        assert_eq!(refused(ROOT, 2, Some("INFO")).0, ErrorCode::InvalidRequest);
    }
}
