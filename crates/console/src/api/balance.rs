//! The plan of the balancer, and the reasons for its moves.

use serde_json::Value;

use super::Call;
use super::failure::Failure;
use super::topics::PATIENCE;

/// Null if the active controller has no balancer.
pub(super) async fn status(call: &Call<'_>) -> Result<Value, Failure> {
    // It waits for the controller, which must not delay the other requests of the page.
    let admin = call.admin().with_own_connections().with_timeout(PATIENCE);
    Ok(serde_json::from_str(&admin.describe_balance().await?).unwrap_or_default())
}
