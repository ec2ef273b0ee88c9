//! The plan of the balancer, and the reasons for its moves.

use serde_json::Value;

use super::Call;
use super::failure::Failure;

/// Null if the active controller has no balancer.
pub(super) async fn status(call: &Call<'_>) -> Result<Value, Failure> {
    Ok(serde_json::from_str(&call.admin().describe_balance().await?).unwrap_or_default())
}
