//! The brokers that do not serve. Every page shows them, because whatever it lists may lack their part.

use kalda_inspect::health::{BrokerState, all_endpoints, brokers};
use serde_json::{Value, json};

use super::topics::PATIENCE;
use super::{Call, Failure};

/// `GET /api/brokers`
pub(super) async fn absent(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    admin.nodes().await?;
    let states = brokers::probe(&admin, &all_endpoints(&admin).await?.nodes).await;
    let absent = states.iter().filter(|(_, state)| **state != BrokerState::Up);
    Ok(json!({ "absent": Vec::from_iter(absent.map(|(id, _)| id.0)) }))
}
