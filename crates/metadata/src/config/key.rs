//! A setting: its name, its type, its valid values, and Kafka's messages for invalid ones.

use std::fmt;

use super::Capacity;
use super::effect::effect;
use super::share_start::ShareStart;

/// The type of a setting, with its number in DescribeConfigs v3.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i8)]
#[expect(missing_docs, reason = "the names are the documentation")]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// How a broker setting can be changed (`DynamicBrokerConfig`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UpdateMode {
    /// Only in the properties file, with a restart.
    ReadOnly,
    /// At run time, for one broker.
    PerBroker,
    /// At run time, for one broker or for all.
    ClusterWide,
}

/// The valid values within a type.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Valid {
    /// All.
    Any,
    /// A number of at least this.
    AtLeast(i64),
    /// A number in this range, inclusive.
    Between(i64, i64),
    /// A fraction in this range, inclusive.
    Fraction(f64, f64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A list of these words.
    ListOf(&'static [&'static str]),
    /// A compression level: one of the listed numbers, or a number in this range, inclusive.
    Level(&'static [i64], i64, i64),
    /// `*`, or a list of `partition:broker` pairs.
    Replicas,
    /// Where a share group starts.
    ShareStart,
    /// A part of a disk: see [`Capacity`](super::Capacity).
    Capacity,
    /// Like `Capacity`, but not almost nothing.
    PositiveCapacity,
}

/// The definition of a setting.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    /// The name, as in Kafka.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ConfigType,
    /// The default value; `None` if there is none.
    pub default: Option<&'static str>,
    /// The valid values.
    pub valid: Valid,
    /// How it can be changed. Topic settings are always dynamic.
    pub update: UpdateMode,
    /// For a topic or group setting: the broker settings that it falls back to, in order of
    /// precedence, with the factor that converts their unit.
    pub synonyms: &'static [(&'static str, i64)],
    /// The description of the setting.
    pub doc: &'static str,
}

/// An invalid value, with Kafka's message (`ConfigException`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvalidConfig {
    /// The setting.
    pub name: String,
    /// The invalid value.
    pub value: String,
    /// The reason.
    pub reason: String,
}

impl fmt::Display for InvalidConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, reason } = self;
        write!(f, "Invalid value {value} for configuration {name}")?;
        if reason.is_empty() { Ok(()) } else { write!(f, ": {reason}") }
    }
}

impl std::error::Error for InvalidConfig {}

impl ConfigKey {
    /// Whether the value is secret.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Checks the type and the limits of `value`, and that it needs no feature that Kalda lacks.
    ///
    /// # Errors
    /// The value is invalid or refused. Contains Kafka's message.
    pub fn validate(&self, value: &str) -> Result<(), InvalidConfig> {
        self.check_value(value)?;
        let Some(reason) = effect(self.name).refusal(value) else { return Ok(()) };
        let (name, value) = (self.name.to_owned(), value.to_owned());
        Err(InvalidConfig { name, value, reason: reason.to_owned() })
    }

    /// A valid value as Kafka describes it: without blanks, a plus sign or capital letters that have no meaning.
    #[must_use]
    pub fn canonical(&self, value: &str) -> String {
        let value = value.trim();
        match self.kind {
            ConfigType::Boolean => value.to_ascii_lowercase(),
            ConfigType::Int | ConfigType::Short | ConfigType::Long => {
                value.parse::<i64>().map_or_else(|_| value.to_owned(), |number| number.to_string())
            }
            ConfigType::Double => value.parse().map_or_else(|_| value.to_owned(), java_double),
            ConfigType::List => Vec::from_iter(value.split(',').map(str::trim)).join(","),
            ConfigType::String | ConfigType::Class | ConfigType::Password => value.to_owned(),
        }
    }

    fn check_value(&self, value: &str) -> Result<(), InvalidConfig> {
        let invalid = |reason: String| InvalidConfig {
            name: self.name.to_owned(),
            value: value.to_owned(),
            reason,
        };
        let value = value.trim();
        let number = match self.kind {
            ConfigType::Boolean => {
                return match value.to_ascii_lowercase().as_str() {
                    "true" | "false" => Ok(()),
                    _ => Err(invalid("Expected value to be either true or false".into())),
                };
            }
            ConfigType::Int => value.parse::<i32>().map(i64::from).map_err(|_| "INT"),
            ConfigType::Short => value.parse::<i16>().map(i64::from).map_err(|_| "SHORT"),
            ConfigType::Long => value.parse::<i64>().map_err(|_| "LONG"),
            ConfigType::Double => {
                let fraction: f64 =
                    value.parse().map_err(|_| invalid("Not a number of type DOUBLE".into()))?;
                return self.check_fraction(fraction).map_err(invalid);
            }
            _ => return self.check_words(value).map_err(invalid),
        };
        match number {
            Ok(number) => self.check_number(number).map_err(invalid),
            Err(kind) => Err(invalid(format!("Not a number of type {kind}"))),
        }
    }

    fn check_number(&self, number: i64) -> Result<(), String> {
        let at_least = |min: i64| match number >= min {
            true => Ok(()),
            false => Err(format!("Value must be at least {min}")),
        };
        match self.valid {
            Valid::AtLeast(min) => at_least(min),
            Valid::Between(min, max) => {
                at_least(min)?;
                if number <= max {
                    Ok(())
                } else {
                    Err(format!("Value must be no more than {max}"))
                }
            }
            Valid::Level(also, min, max)
                if !also.contains(&number) && !(min..=max).contains(&number) =>
            {
                Err(format!("Value must be between {min} and {max} or equal to {}", also[0]))
            }
            _ => Ok(()),
        }
    }

    fn check_fraction(&self, fraction: f64) -> Result<(), String> {
        match self.valid {
            Valid::Fraction(min, _) if fraction < min => {
                Err(format!("Value must be at least {min}"))
            }
            Valid::Fraction(_, max) if fraction > max => {
                Err(format!("Value must be no more than {max}"))
            }
            _ => Ok(()),
        }
    }

    fn check_words(&self, value: &str) -> Result<(), String> {
        let unknown = |words: &[&str]| Err(format!("String must be one of: {}", words.join(", ")));
        match self.valid {
            Valid::OneOf(words) if !words.contains(&value) => unknown(words),
            Valid::ListOf(words) => {
                let mut items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
                if items.all(|item| words.contains(&item)) { Ok(()) } else { unknown(words) }
            }
            Valid::ShareStart if ShareStart::named(value).is_none() => Err(format!(
                "Invalid value `{value}` for configuration {}. The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
                self.name
            )),
            Valid::Capacity | Valid::PositiveCapacity if !value.is_empty() => {
                let capacity = Capacity::parse(value).ok_or(
                    "Value must be a size such as 500GB, or a part such as 80%. Leave it empty for the default",
                )?;
                match self.valid == Valid::PositiveCapacity && capacity.is_tiny() {
                    true => Err("Value must be at least 1MB, or more than 0%. For a part of the disk, write a percentage such as 80%. Leave it empty for no limit".to_owned()),
                    false => Ok(()),
                }
            }
            Valid::Replicas => {
                let is_number =
                    |text: &str| !text.is_empty() && text.bytes().all(|c| c.is_ascii_digit());
                let is_pair = |item: &str| {
                    let pair = item.split_once(':');
                    item.is_empty() || pair.is_some_and(|(a, b)| is_number(a) && is_number(b))
                };
                if value == "*" || value.split(',').map(str::trim).all(is_pair) {
                    return Ok(());
                }
                Err(format!(
                    "{} must be the literal '*' or a list of replicas in the following format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                    self.name
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Like `Double.toString`.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}
