//! The broker settings that Kafka lets clients change, although Kalda reads them only when it starts.

/// What happens to a dynamic value of such a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnlyAtStart {
    /// It is stored, because tools for Kafka set it, and changes nothing.
    Ignored,
    /// It is refused, because it would look like a protection.
    Refused,
}

/// `None` for all other settings.
#[must_use]
pub fn only_at_start(name: &str) -> Option<OnlyAtStart> {
    match name {
        "config.providers" | "num.io.threads" => Some(OnlyAtStart::Ignored),
        "allow.everyone.if.no.acl.found"
        | "sasl.enabled.mechanisms"
        | "sasl.jaas.config"
        | "sasl.mechanism.inter.broker.protocol"
        | "ssl.cipher.suites"
        | "ssl.client.auth"
        | "ssl.enabled.protocols"
        | "ssl.endpoint.identification.algorithm"
        | "ssl.protocol"
        | "super.users" => Some(OnlyAtStart::Refused),
        _ => None,
    }
}
