//! A node acts for the user of an HTTP request on another broker.
//!
//! The node logs in as itself. Then it sends one more SaslAuthenticate, which names the user. From then
//! on the connection has the rights and the quotas of that user. A broker that does not know this
//! responds ILLEGAL_SASL_STATE, so a user never gets the rights of the node.

use std::net::IpAddr;

use kalda_security::Principal;

const PREFIX: &str = "kalda-act-for ";

/// Whom a connection stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ActingFor {
    pub(crate) principal: Principal,
    pub(crate) address: IpAddr,
}

impl ActingFor {
    pub(crate) fn message(&self) -> Vec<u8> {
        format!("{PREFIX}{} {}", self.address, self.principal).into_bytes()
    }

    /// `None` for any other message.
    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        // A line break in a name would be one in the audit log.
        let text = str::from_utf8(message).ok().filter(|text| !text.contains(char::is_control))?;
        let (address, principal) = text.strip_prefix(PREFIX)?.split_once(' ')?;
        Some(Self { principal: principal.parse().ok()?, address: address.parse().ok()? })
    }
}
