//! Paths into JSON values, such as `$.customer.tags[0]`. `[*]` is any element.

use kalda_json::{Step, Value};

/// A parsed path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct JsonPath(Vec<Step>);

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

    /// Whether a value at this path satisfies `test`. `None` if the text is no JSON.
    pub(crate) fn any(&self, json: &str, test: &dyn Fn(&Value) -> bool) -> Option<bool> {
        kalda_json::any_at(json, &self.0, test).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_to_values() {
        let value = r#"{ "a": { "b c": [1, { "d": 2 }] } }"#;
        let finds = |path: &str, wanted: i64| {
            JsonPath::parse(path).unwrap().any(value, &|found| found.to() == Some(wanted)).unwrap()
        };
        assert!(finds(".a['b c'][0]", 1) && finds(".a.*[*].d", 2) && finds(".a[\"b c\"][1].d", 2));
        assert!(!finds(".a.b", 1) && !finds(".a['b c'][7]", 1) && !finds("", 1));
        for invalid in ["a", ".", ".a[", ".a[x]", ".a..b"] {
            assert!(JsonPath::parse(invalid).is_err(), "{invalid}");
        }
    }
}
