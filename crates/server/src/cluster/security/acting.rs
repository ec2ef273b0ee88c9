//! A node acts for the user of an HTTP request on another broker.
//!
//! The node logs in as itself. Then it sends one more SaslAuthenticate, which names the user. From then
//! on the connection has the rights and the quotas of that user. A broker that does not know this
//! responds ILLEGAL_SASL_STATE, so a user never gets the rights of the node.

use std::net::IpAddr;

use kalda_security::{Groups, Principal};

const PREFIX: &str = "kalda-act-for ";
/// The same with groups. A broker that would ignore them, and so their denials, does not know this prefix.
const WITH_GROUPS: &str = "kalda-act-with ";

/// Whom a connection stands for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ActingFor {
    pub(crate) principal: Principal,
    pub(crate) groups: Groups,
    pub(crate) address: IpAddr,
}

impl ActingFor {
    pub(crate) fn message(&self) -> Vec<u8> {
        let Self { principal, groups, address } = self;
        match groups.is_empty() {
            true => format!("{PREFIX}{address} {principal}").into_bytes(),
            false => format!(
                "{WITH_GROUPS}{}",
                serde_json::json!([address, principal.to_string(), groups.names()])
            )
            .into_bytes(),
        }
    }

    /// `None` for any other message.
    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        let text = str::from_utf8(message).ok()?;
        let (address, principal, groups): (IpAddr, String, Vec<String>) =
            match text.strip_prefix(WITH_GROUPS) {
                Some(json) => serde_json::from_str(json).ok()?,
                None => {
                    let (address, principal) = text.strip_prefix(PREFIX)?.split_once(' ')?;
                    (address.parse().ok()?, principal.to_owned(), Vec::new())
                }
            };
        // A line break in a name would be one in the audit log.
        let principal =
            Some(principal).filter(|it| !it.contains(char::is_control))?.parse().ok()?;
        Some(Self { principal, groups: Groups::named(groups.iter().map(String::as_str)), address })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_without_groups_is_one_that_earlier_releases_accept() {
        let user = ActingFor {
            principal: Principal::user("a b"),
            groups: Groups::default(),
            address: [10, 0, 0, 1].into(),
        };
        assert_eq!(user.message(), b"kalda-act-for 10.0.0.1 User:a b");
        let member = ActingFor { groups: Groups::named(["x \"y\"", "z"]), ..user.clone() };
        assert!(!member.message().starts_with(PREFIX.as_bytes()));
        for it in [user, member] {
            assert_eq!(ActingFor::parse(&it.message()), Some(it));
        }
    }
}
