//! The settings of a topic that a mirror writes.

/// The cluster and the topic that this one is copied from.
pub const ORIGIN: &str = "mirror.origin";
/// Who writes to the topic: [`FOLLOWING`], [`SWITCHING`] or [`SWITCHED`].
pub const STATE: &str = "mirror.state";
/// Only the mirror writes.
pub const FOLLOWING: &str = "following";
/// The mirror has stopped, and producers still wait.
pub const SWITCHING: &str = "switching";
/// Producers write.
pub const SWITCHED: &str = "switched";

/// Whether a topic with this [`STATE`] is still the copy of a mirror.
#[must_use]
pub fn is_copy(state: &str) -> bool {
    matches!(state.trim(), FOLLOWING | SWITCHING)
}
