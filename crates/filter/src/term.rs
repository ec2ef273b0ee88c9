//! One term: what it looks at, and how it compares.

use kalda_json::Decimal;
use kalda_schemas::{Catalog, Side};
use regex::bytes::{Regex, RegexBuilder};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::Word;
use crate::data::{Applies, Data};
use crate::equality::Equality;
use crate::json_term::JsonTerm;
use crate::query::Purpose;
use crate::words::{Parts, Subject};

#[derive(Clone, Debug)]
pub(crate) struct Term {
    pub(crate) is_excluded: bool,
    pub(crate) test: Test,
}

#[derive(Clone, Debug)]
pub(crate) enum Test {
    Text(Side, Text),
    Json(Side, JsonTerm),
    Header(String, Text),
    /// The first timestamp that matches.
    Since(i64),
}

#[derive(Clone, Debug)]
pub(crate) enum Text {
    Any,
    Equals(Equality),
    Begins(String),
    /// In any case.
    Contains(String, Regex),
}

/// Finds a text in any case.
pub(crate) fn in_any_case(text: &str) -> Result<Regex, String> {
    let regex = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
    regex.map_err(|error| error.to_string())
}

impl Term {
    pub(crate) fn parse(word: &Word, purpose: Purpose) -> Result<Self, String> {
        let Parts { minus, term, name, operator, operand } = word.parts();
        let (is_excluded, is_search) = (!minus.is_empty(), purpose == Purpose::Search);
        let refusal = |advice: String| format!("{} is not a term. Write {advice}", word.text);
        let negation = || format!("{}{name}={operand}", if is_excluded { "" } else { "-" });
        let test = match (word.subject(), operator) {
            (Some(Subject::Path(side, path)), _) => Test::Json(side, JsonTerm::parse(word, path)?),
            (Some(Subject::Header(_)), "~") if is_search => {
                Test::Header(name["header:".len()..].to_owned(), Text::containing(operand)?)
            }
            (Some(Subject::Header(header)), _) => {
                let name = header.split_once('=').map_or(header, |it| it.0.trim_end_matches('^'));
                // `header:a!=b` would test a header with the name `a!`.
                let text = Text::parse(&header[name.len()..])?.filter(|_| !name.ends_with('!'));
                Test::Header(name.to_owned(), text.ok_or_else(|| refusal(negation()))?)
            }
            (Some(Subject::Time), ">=") => Test::Since(milliseconds(operand)?),
            (Some(Subject::Time), "<") => {
                let test = Test::Since(milliseconds(operand)?);
                return Ok(Self { is_excluded: !is_excluded, test });
            }
            (Some(Subject::Time), _) if !operator.is_empty() => {
                let advice =
                    format!("time>={operand} or time<{operand}, or value~{term} for a text");
                return Err(refusal(advice));
            }
            (Some(Subject::Data(_)), "!=") => return Err(refusal(negation())),
            (Some(Subject::Data(side)), _) if side == Side::Key || !operator.is_empty() => {
                let advice = || match side {
                    Side::Key => format!("key={operand}, key^={operand} or key~{operand}"),
                    Side::Value => format!("{minus}${operator}{operand}"),
                };
                let text = Text::parse(&term[name.len()..])?;
                Test::Text(side, text.ok_or_else(|| refusal(advice()))?)
            }
            _ => {
                let (side, part) = match term.strip_prefix("key:") {
                    Some(part) => (Side::Key, part),
                    None => (Side::Value, term.strip_prefix("value:").unwrap_or(term)),
                };
                // Rights can depend on a view, so a misspelled term must not become a text to look for.
                if !is_search {
                    return Err(refusal(format!(
                        "{minus}{}~{part} for a part of the text, or key=TEXT, key^=TEXT, header:NAME, header:NAME=TEXT, time>=TIME, time<TIME or $.path=VALUE",
                        side.name()
                    )));
                }
                Test::Text(side, Text::containing(part)?)
            }
        };
        Ok(Self { is_excluded, test })
    }

    /// The key or the value, if the term looks at one.
    pub(crate) fn side(&self) -> Option<Side> {
        match self.test {
            Test::Text(side, _) | Test::Json(side, _) => Some(side),
            Test::Header(..) | Test::Since(_) => None,
        }
    }
}

fn milliseconds(text: &str) -> Result<i64, String> {
    let whole = if text.len() == "2030-01-31".len() { &format!("{text}T00:00:00Z") } else { text };
    let time = OffsetDateTime::parse(whole, &Rfc3339).ok();
    let ms = time.map(|time| time.unix_timestamp() * 1000 + i64::from(time.millisecond()));
    ms.or_else(|| text.parse().ok()).ok_or_else(|| {
        format!("{text} is not a time. Write 2030-01-31, 2030-01-31T12:00:00Z or milliseconds")
    })
}

impl Text {
    /// Reads an operator with its operand. `None` if the operator does not compare texts.
    fn parse(text: &str) -> Result<Option<Self>, String> {
        let equals = text.strip_prefix('=').map(|rest| Self::Equals(Equality::new(rest)));
        let begins = text.strip_prefix("^=").map(|rest| Self::Begins(rest.to_owned()));
        let contains = text.strip_prefix('~').map(Self::containing).transpose()?;
        Ok(equals.or(begins).or(contains).or(text.is_empty().then_some(Self::Any)))
    }

    fn containing(text: &str) -> Result<Self, String> {
        Ok(Self::Contains(text.to_owned(), in_any_case(text)?))
    }

    pub(crate) fn matches(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Any => true,
            Self::Equals(wanted) => {
                wanted.named.text().is_some_and(|text| bytes == text.as_bytes())
            }
            Self::Begins(text) => bytes.starts_with(text.as_bytes()),
            Self::Contains(_, regex) => regex.is_match(bytes),
        }
    }

    pub(crate) fn applies_to(&self, data: &Data<'_>, catalog: &dyn Catalog) -> Applies {
        let wanted = match self {
            Self::Any => "",
            Self::Equals(wanted) => wanted.named.text().unwrap_or_default(),
            Self::Begins(text) | Self::Contains(text, _) => text,
        };
        let is_long =
            |number: i64| data.is_long(number) && self.matches(number.to_string().as_bytes());
        if matches!(self, Self::Any) || wanted.parse().is_ok_and(is_long) {
            return Ok(Some(true));
        }
        let is_of_number = data.bytes.len() == 8 && Decimal::parse(wanted).is_some();
        match self {
            Self::Equals(wanted) => data.is(wanted, is_of_number, catalog),
            _ => data.test_text(is_of_number, |bytes| self.matches(bytes)),
        }
    }
}
