//! Paths into JSON values, such as `$.customer.tags[0]`. `[*]` is any element.

use kalda_json::{Json, Sieve, Step};

/// A parsed path.
#[derive(Clone, Debug)]
pub(crate) struct JsonPath {
    steps: Vec<Step>,
    sieve: Option<Sieve>,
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
        Ok(Self { sieve: Sieve::of(&steps), steps })
    }

    pub(crate) fn is_root(&self) -> bool {
        self.steps.is_empty()
    }

    /// The field of the outermost object in which the path begins.
    pub(crate) fn first_field(&self) -> Option<&str> {
        if let Step::Field(name) = self.steps.first()? { Some(name) } else { None }
    }

    /// Whether a value at this path satisfies `test`. `None` if the text is no JSON.
    pub(crate) fn any(&self, json: &str, test: &dyn Fn(Json<'_>) -> bool) -> Option<bool> {
        kalda_json::any_at(json, &self.steps, test).ok()
    }

    /// False only if [`Self::any`] is not true. It is much quicker.
    pub(crate) fn may_pass(&self, json: &[u8], test: &dyn Fn(Json<'_>) -> bool) -> bool {
        self.sieve.as_ref().is_none_or(|sieve| sieve.may_pass(json, test))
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
