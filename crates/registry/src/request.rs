//! Requests and responses, without the headers of HTTP.

use kalda_schemas::percent;
use serde_json::Value;

use crate::Record;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// The path and the query, with their escapes.
    pub target: String,
    /// JSON, or nothing.
    pub body: String,
}

/// The response to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Response {
    /// That of HTTP.
    pub status: u16,
    /// JSON, or the text of a schema.
    pub body: String,
}

/// What a request leads to.
#[derive(Debug)]
pub struct Decision {
    /// They must follow the replayed records directly, in one batch.
    pub records: Vec<Record>,
    /// It may be sent when the records are committed.
    pub response: Response,
    /// Whether a newer state could return another schema.
    pub certainty: Certainty,
}

/// How a schema was found. Each context has ids of its own, so this decides how old the state may be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Certainty {
    /// In the context that the request names.
    Exact,
    /// In another context, under the subject that the request names.
    OtherContext,
    /// In the default context, because no context has the id under that subject.
    Guess,
}

impl Request {
    /// Whether it gets a schema by its id. The id of a schema does not change, so an older state can
    /// respond if it finds the id with [`Certainty::Exact`].
    #[must_use]
    pub fn is_by_id(&self) -> bool {
        let id = ["/schemas/ids/", "/schemas/guids/"]
            .iter()
            .find_map(|it| self.parts().0.strip_prefix(it));
        self.method == "GET" && id.is_some_and(|it| !it.contains('/')) && !self.flag("fetchMaxId")
    }

    /// Whether the decision neither parses a schema nor visits all subjects.
    #[must_use]
    pub fn is_quick(&self) -> bool {
        let is_narrow =
            self.is_by_id() || (self.method == "GET" && self.parts().0.contains("/versions/"));
        is_narrow && self.parameter("format").is_none()
    }

    fn parts(&self) -> (&str, &str) {
        self.target.split_once('?').unwrap_or((&self.target, ""))
    }

    pub(crate) fn segments(&self) -> Vec<String> {
        self.parts().0.split('/').filter(|it| !it.is_empty()).map(percent::decode).collect()
    }

    pub(crate) fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = String> {
        let pairs = form_urlencoded::parse(self.parts().1.as_bytes());
        pairs.filter(move |(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<String> {
        self.parameters(name).next().filter(|it| !it.is_empty())
    }

    /// Python's client sends `True`.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }
}

impl Decision {
    pub(crate) fn new(records: Vec<Record>, body: &Value) -> Self {
        Self { records, ..Response { status: 200, body: body.to_string() }.into() }
    }
}

impl From<Response> for Decision {
    fn from(response: Response) -> Self {
        Self { records: Vec::new(), response, certainty: Certainty::Exact }
    }
}

impl From<Value> for Decision {
    fn from(body: Value) -> Self {
        Self::new(Vec::new(), &body)
    }
}
