//! DefaultPrincipalData (versions 0, flexible from 0): a principal in an Envelope request.

use crate::Message;

/// A principal in an Envelope request.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DefaultPrincipalData {
    pub r#type: String,
    pub name: String,
    pub token_authenticated: bool,
    /// Kalda's own: the groups that the client's signed token names.
    #[tag(10000)]
    pub groups: Vec<String>,
}
