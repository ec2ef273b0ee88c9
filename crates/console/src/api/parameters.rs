//! The path and the parameters of a request.

use std::str::FromStr;

use super::Failure;

/// The parameters after the question mark.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(super) fn parse(query: &str) -> Self {
        Self(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    /// A parameter with a text that is not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(key, _)| key == name)?;
        Some(found.1.as_str()).filter(|value| !value.is_empty())
    }

    /// A parameter of another type.
    ///
    /// # Errors
    /// The value is invalid.
    pub(crate) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let parsed = self.text(name).map(|value| {
            value.parse().map_err(|_| Failure::input(format!("{name}: {value:?} is invalid")))
        });
        parsed.transpose()
    }
}

/// The parts of a path.
pub(super) fn segments(path: &str) -> Vec<String> {
    let decode = |part: &str| kalda_schemas::percent::decode(&part.replace('+', " "));
    path.split('/').filter(|part| !part.is_empty()).map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded_once() {
        assert_eq!(segments("/api/topics/a%2Fb%252F/"), ["api", "topics", "a/b%2F"]);
        assert_eq!(segments("/a+b%2B"), ["a b+"]);
        let parameters = Parameters::parse("q=a+b%3D%C3%A4&n=7&empty=&bad=%zz%4");
        assert_eq!(parameters.text("q"), Some("a b=ä"));
        assert_eq!(parameters.text("bad"), Some("%zz%4"));
        assert_eq!(parameters.text("empty"), None);
        assert_eq!(parameters.parsed::<u8>("n"), Ok(Some(7)));
        assert!(parameters.parsed::<u8>("q").is_err());
    }
}
