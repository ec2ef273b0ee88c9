//! The history of changes, for `kalda changes` and the console.

use kalda_client::{Admin, Error};
use kalda_extensions::state::change::History;

use crate::calls::{ask_each, questions};
use crate::health::all_endpoints;

/// The history of the broker with the newest entry, because another one may not have the latest metadata. `None` if no
/// broker keeps one.
///
/// # Errors
/// No broker responds, or the user lacks the right.
pub async fn history(admin: &Admin) -> Result<Option<History>, Error> {
    let nodes = all_endpoints(admin).await?.nodes;
    let responses = ask_each(admin, &nodes, &questions::changes()).await;
    let (mut all, mut failure) = (Vec::new(), None);
    for response in responses.into_values() {
        match response {
            Ok(history) => all.extend(history),
            Err(error) => failure = Some(error),
        }
    }
    let newest = |history: &History| history.entries.last().map(|entry| entry.author.time_ms);
    match (all.into_iter().max_by_key(newest), failure) {
        (None, Some(error)) => Err(error),
        (found, _) => Ok(found),
    }
}
