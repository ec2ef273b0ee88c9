//! Who uses a topic, and its hot keys. The keys need another right and more work, so they have their own request.

use kalda_env::{Clock as _, SystemClock};
use kalda_inspect::hot_keys;
use kalda_inspect::usage::Survey;
use serde_json::{Value, json};

use super::topics::{PATIENCE, find};
use super::{Call, Failure};

/// `GET /api/topics/{topic}/usage`
pub(super) async fn describe(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let described = find(call, topic).await?;
    Ok(json!(Survey::take(&call.admin(), Some(topic), PATIENCE).await?.of(&described)))
}

/// `GET /api/topics/{topic}/keys`
pub(super) async fn keys(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    let (_place, described) = (call.take_scan()?, find(call, topic).await?);
    let (client, now) = (call.account.reading()?, SystemClock::new().wall_ms());
    Ok(json!(hot_keys::find(&client, &described, &call.schemas(), (now, PATIENCE)).await?))
}
