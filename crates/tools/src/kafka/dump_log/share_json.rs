//! Prints records of `__share_group_state` as JSON, in the format of Kafka's converters.

use kalda_protocol::DecodeError;
use kalda_protocol::stored::share::{ShareKey, ShareSnapshotValue, ShareUpdateValue};

use super::group_json::{Decoded, plain};
use super::metadata_json::variant;

/// Decodes a record of `__share_group_state`.
pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Decoded, DecodeError> {
    let key_json = |key: &ShareKey| variant(&format!("{key:?}"));
    Decoded::read((key, value), ShareKey::decode, key_json, |key, value, _| match key {
        ShareKey::ShareSnapshot(_) => plain::<ShareSnapshotValue>(value),
        ShareKey::ShareUpdate(_) => plain::<ShareUpdateValue>(value),
    })
}
