//! Paths into JSON values, such as `$.customer.tags[0]`. `[*]` is any element.

use kalda_json::Value;

/// A parsed path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct JsonPath(Vec<Step>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Step {
    Field(String),
    Index(usize),
    Any,
}

impl JsonPath {
    /// Parses what follows the `$`.
    ///
    /// # Errors
    /// A step is invalid.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut steps = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let invalid = || format!("$…{rest} is not a path; write for example $.order.items[0]");
            if let Some(after) = rest.strip_prefix('[') {
                let (inside, after) = after.split_once(']').ok_or_else(invalid)?;
                steps.push(match inside.trim_matches(['"', '\'']) {
                    "*" => Step::Any,
                    name if name.len() < inside.len() => Step::Field(name.to_owned()),
                    index => Step::Index(index.parse().map_err(|_| invalid())?),
                });
                rest = after;
                continue;
            }
            let after = rest.strip_prefix('.').ok_or_else(invalid)?;
            let end = after.find(['.', '[']).unwrap_or(after.len());
            steps.push(match &after[..end] {
                "" => return Err(invalid()),
                "*" => Step::Any,
                name => Step::Field(name.to_owned()),
            });
            rest = &after[end..];
        }
        Ok(Self(steps))
    }

    pub(crate) fn is_root(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a value at this path satisfies `test`.
    pub(crate) fn any(&self, value: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
        any(&self.0, value, test)
    }
}

fn any(steps: &[Step], value: &Value, test: &dyn Fn(&Value) -> bool) -> bool {
    let Some((step, rest)) = steps.split_first() else { return test(value) };
    match (step, value) {
        (Step::Field(name), _) => value.get(name).is_some_and(|value| any(rest, value, test)),
        (Step::Index(index), Value::Array(all)) => {
            all.get(*index).is_some_and(|value| any(rest, value, test))
        }
        (Step::Any, Value::Array(all)) => all.iter().any(|value| any(rest, value, test)),
        (Step::Any, Value::Object(all)) => all.values().any(|value| any(rest, value, test)),
        (Step::Index(_) | Step::Any, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_to_values() {
        let value = kalda_json::parse(r#"{ "a": { "b c": [1, { "d": 2 }] } }"#).unwrap();
        let finds = |path: &str, wanted: i64| {
            JsonPath::parse(path).unwrap().any(&value, &|found| found.to() == Some(wanted))
        };
        assert!(finds(".a['b c'][0]", 1) && finds(".a.*[*].d", 2) && finds(".a[\"b c\"][1].d", 2));
        assert!(!finds(".a.b", 1) && !finds(".a['b c'][7]", 1) && !finds("", 1));
        for invalid in ["a", ".", ".a[", ".a[x]", ".a..b"] {
            assert!(JsonPath::parse(invalid).is_err(), "{invalid}");
        }
    }
}
