//! Why a request failed, with the error codes of the REST proxy.

use std::fmt::Display;

use hyper::{Response, StatusCode};
use kalda_client::{Error, ErrorCode};
use kalda_inspect::schemas::SchemaError;
use kalda_web::Body;
use serde_json::{Value, json};

/// A message may quote the request, which can be large.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// The first three digits of a code are the status of the response.
pub(crate) mod code {
    pub(crate) const MALFORMED: u32 = 400;
    pub(crate) const KAFKA_REFUSES: u32 = 40002;
    pub(crate) const NOT_LOGGED_IN: u32 = 40101;
    pub(crate) const NOT_ALLOWED: u32 = 40301;
    pub(crate) const NOT_FOUND: u32 = 404;
    pub(crate) const NO_TOPIC: u32 = 40401;
    pub(crate) const NO_PARTITION: u32 = 40402;
    pub(crate) const NO_SESSION: u32 = 40403;
    /// In v3.
    pub(crate) const NO_TOPIC_OR_PARTITION: u32 = 40403;
    pub(crate) const NO_GROUP: u32 = 40405;
    pub(crate) const WRONG_METHOD: u32 = 405;
    pub(crate) const WRONG_FORMAT: u32 = 40601;
    pub(crate) const TOO_SLOW: u32 = 408;
    pub(crate) const SESSION_EXISTS: u32 = 40902;
    pub(crate) const WRONG_STATE: u32 = 40903;
    pub(crate) const INCOMPLETE: u32 = 40904;
    pub(crate) const VOID_RECEIPT: u32 = 40905;
    pub(crate) const TOO_LARGE: u32 = 413;
    pub(crate) const WRONG_TYPE: u32 = 415;
    pub(crate) const INVALID: u32 = 422;
    pub(crate) const NO_KEY_SCHEMA: u32 = 42201;
    pub(crate) const NO_VALUE_SCHEMA: u32 = 42202;
    pub(crate) const DOES_NOT_FIT: u32 = 42203;
    pub(crate) const INVALID_SETTING: u32 = 42204;
    pub(crate) const INVALID_SCHEMA: u32 = 42205;
    pub(crate) const NOT_SERIALIZED: u32 = 42207;
    pub(crate) const INVALID_BATCH: u32 = 42208;
    pub(crate) const TOO_MANY: u32 = 42901;
    pub(crate) const KAFKA_ERROR: u32 = 50002;
    pub(crate) const TRY_AGAIN: u32 = 50003;
    pub(crate) const NOT_READY: u32 = 50302;
    pub(crate) const NO_LEADER: u32 = 50303;
}

/// A failed request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub(crate) code: u32,
    pub(crate) message: String,
}

impl Failure {
    /// The first three digits of `code` are the status of the response.
    pub fn new(code: u32, message: impl Display) -> Self {
        Self::of(code, &message)
    }

    fn of(code: u32, message: &dyn Display) -> Self {
        Self { code, message: message.to_string().chars().take(MESSAGE_CHARS_MAX).collect() }
    }

    /// The same failure, which names the part of the request that caused it.
    pub(crate) fn at(self, place: impl Display) -> Self {
        Self::new(self.code, format_args!("{place}: {}", self.message))
    }

    pub(crate) fn no_partition() -> Self {
        Self::new(code::NO_PARTITION, "Partition not found.")
    }

    pub(crate) fn login_ended() -> Self {
        Self::new(code::NOT_LOGGED_IN, "The login has expired.")
    }

    pub(crate) fn json(&self) -> Value {
        json!({ "error_code": self.code, "message": self.message })
    }

    pub(crate) fn status(&self) -> StatusCode {
        let digits = if self.code < 1_000 { self.code } else { self.code / 100 };
        StatusCode::from_u16(digits as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// The response that tells the client.
    #[must_use]
    pub fn response(&self) -> Response<Body> {
        crate::json::response(self.status(), &self.json())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match (&error, error.code()) {
            (
                _,
                Some(
                    ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed,
                ),
            ) => code::NOT_ALLOWED,
            (_, Some(ErrorCode::UnknownTopicOrPartition)) => code::NO_TOPIC_OR_PARTITION,
            (_, Some(ErrorCode::GroupIdNotFound)) => code::NO_GROUP,
            (_, Some(ErrorCode::MessageTooLarge)) => code::TOO_LARGE,
            (_, Some(ErrorCode::UnknownServerError)) => code::KAFKA_ERROR,
            (Error::Timeout(_), _) => code::TRY_AGAIN,
            _ if error.is_retriable() => code::TRY_AGAIN,
            (Error::Api { .. } | Error::InvalidArgument(_), _) => code::KAFKA_REFUSES,
            (Error::Config(_), _) => code::INVALID_SETTING,
            _ => code::KAFKA_ERROR,
        };
        Self::new(code, error)
    }
}

/// The codes of the registry have other meanings here.
impl From<SchemaError> for Failure {
    fn from(error: SchemaError) -> Self {
        let code = match error.status() {
            403 => code::NOT_ALLOWED,
            422 => code::INVALID_SCHEMA,
            500.. => code::TRY_AGAIN,
            _ => code::NOT_SERIALIZED,
        };
        Self::new(code, format_args!("Schema registry: {error}"))
    }
}
