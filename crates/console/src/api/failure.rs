//! Why a request of a page failed, as a status and a text for the user.

use hyper::{Response, StatusCode};
use kalda_client::Error;
use kalda_inspect::reader::ReadError;
use kalda_protocol::ErrorCode;
use kalda_web::Body;
use serde_json::json;

/// A failed request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Failure {
    status: StatusCode,
    text: String,
}

impl Failure {
    /// The user must log in.
    pub(super) fn login() -> Self {
        Self { status: StatusCode::UNAUTHORIZED, text: "log in first".to_owned() }
    }

    /// The browser has a session that this node does not have.
    pub(super) fn unknown_session() -> Self {
        let text = "log in first: the session has ended, or belongs to another node. A load balancer must keep each browser at one node";
        Self { text: text.to_owned(), ..Self::login() }
    }

    /// The request is invalid.
    pub(crate) fn input(text: String) -> Self {
        Self { status: StatusCode::BAD_REQUEST, text }
    }

    /// The thing does not exist.
    pub(crate) fn missing(text: &str) -> Self {
        Self { status: StatusCode::NOT_FOUND, text: text.to_owned() }
    }

    /// The user may not do this.
    pub(crate) fn refused(text: &str) -> Self {
        Self { status: StatusCode::FORBIDDEN, text: text.to_owned() }
    }

    /// The state of the cluster does not allow this.
    pub(super) fn conflict(text: String) -> Self {
        Self { status: StatusCode::CONFLICT, text }
    }

    /// Something that the request needs does not work now.
    pub(super) fn unavailable(text: String) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, text }
    }

    /// Too many others do the same.
    pub(crate) fn busy(text: &str) -> Self {
        Self { status: StatusCode::TOO_MANY_REQUESTS, text: text.to_owned() }
    }

    pub(super) fn needs_login(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
    }

    pub(super) fn response(&self) -> Response<Body> {
        let mut response = super::json(&json!({ "error": self.text }));
        *response.status_mut() = self.status;
        response
    }
}

impl From<serde_json::Error> for Failure {
    /// The parser's text names types of Rust and a column of the request. Only the value in it means something to a user.
    fn from(error: serde_json::Error) -> Self {
        let text = error.to_string();
        Self::input(match text.split('`').nth(1).filter(|_| text.starts_with("invalid ")) {
            Some(value) => format!("{value} is not a valid value for its field"),
            None => "the node does not understand the request; reload the page".to_owned(),
        })
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            other => Self::missing(&other.to_string()),
        }
    }
}

impl From<kalda_operations::Error> for Failure {
    fn from(error: kalda_operations::Error) -> Self {
        use kalda_operations::Error;
        match error {
            Error::Cluster(error) => error.into(),
            // The forms mark a prefix in another way than the commands.
            Error::Invalid(text) => {
                Self::input(text.replace("(--prefixed)", "with a star at its end"))
            }
            Error::Missing(text) => Self::missing(&text),
            Error::Refused(_) | Error::Stale => Self::conflict(error.to_string()),
        }
    }
}

impl From<kalda_moves::Error> for Failure {
    fn from(error: kalda_moves::Error) -> Self {
        match error {
            kalda_moves::Error::Cluster(error) => error.into(),
            other => Self::conflict(other.to_string()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let status = match &error {
            error if error.is_authentication() => StatusCode::UNAUTHORIZED,
            Error::Api { code, .. } => match code {
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed => StatusCode::FORBIDDEN,
                ErrorCode::UnknownTopicOrPartition | ErrorCode::GroupIdNotFound => {
                    StatusCode::NOT_FOUND
                }
                _ => StatusCode::CONFLICT,
            },
            Error::InvalidArgument(_) => StatusCode::BAD_REQUEST,
            Error::Timeout(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::BAD_GATEWAY,
        };
        let text = error.to_string();
        Self { status, text: refused_number(&text).unwrap_or(text) }
    }
}

/// Rewords Kafka's "Invalid value soon for configuration retention.ms: Not a number of type LONG".
fn refused_number(text: &str) -> Option<String> {
    let (refused, kind) =
        text.split_once("Invalid value ")?.1.rsplit_once(": Not a number of type ")?;
    let (value, setting) = refused.rsplit_once(" for configuration ")?;
    let number = match kind.get(..3) {
        Some("DOU") => "a number",
        Some("INT") => "a whole number up to 2,147,483,647",
        _ => "a whole number",
    };
    let units =
        kalda_operations::units::missed_units(setting, "1x").map(|units| format!(", or {units}"));
    Some(format!("{setting} cannot be {value}. It takes {number}{}.", units.unwrap_or_default()))
}
