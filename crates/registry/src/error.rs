//! The errors of the API. Clients match their codes.

use serde_json::json;

use crate::Response;

/// An `error_code`. Its first three digits are the status of HTTP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Code {
    BadRequest = 400,
    UnknownPath = 404,
    NotAcceptable = 406,
    UnsupportedMediaType = 415,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectConfig = 40408,
    NoSubjectMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    ReferenceExists = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    Store = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    UnknownLeader = 50004,
}

/// A refused request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    /// For programs.
    pub code: Code,
    /// For people.
    pub message: String,
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Code {
    /// An error with this code.
    pub fn with(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }
}

impl Error {
    pub(crate) fn unknown_path() -> Self {
        Code::UnknownPath.with("HTTP 404 Not Found")
    }

    pub(crate) fn no_subject(subject: &str) -> Self {
        Code::SubjectNotFound.with(format!("Subject '{subject}' not found."))
    }

    pub(crate) fn no_version(version: i32) -> Self {
        Code::VersionNotFound.with(format!("Version {version} not found."))
    }

    pub(crate) fn no_schema() -> Self {
        Code::SchemaNotFound.with("Schema not found")
    }

    pub(crate) fn invalid_schema(why: String) -> Self {
        Code::InvalidSchema.with(format!("Invalid schema: {why}"))
    }
}

impl From<Error> for Response {
    fn from(Error { code, message }: Error) -> Self {
        let code = code as u16;
        let body = json!({ "error_code": code, "message": message }).to_string();
        Self { status: if code < 1000 { code } else { code / 100 }, body }
    }
}
