//! The history of changes, for `kalda changes` and the console.

use kalda_client::{Admin, Error};
use kalda_extensions::state::change::{History, QUERY};

use crate::health::{all_endpoints, from_each};

/// The history of the broker with the newest entry, because another one may not have the latest metadata. `None` if no
/// broker keeps one.
///
/// # Errors
/// No broker responds, or the user lacks the right.
pub async fn history(admin: &Admin) -> Result<Option<History>, Error> {
    let nodes = all_endpoints(admin).await?.nodes;
    let responses = from_each(&nodes, |id| {
        let admin = admin.clone();
        async move { admin.query_kalda(id, QUERY).await }
    });
    let (mut all, mut failure) = (Vec::new(), None);
    for response in responses.await.into_values() {
        match response {
            Ok(text) => all.extend(serde_json::from_str::<History>(&text)),
            Err(error) => failure = Some(error),
        }
    }
    let newest = |history: &History| history.entries.last().map(|entry| entry.author.time_ms);
    match (all.into_iter().max_by_key(newest), failure) {
        (None, Some(error)) => Err(error),
        (found, _) => Ok(found),
    }
}
