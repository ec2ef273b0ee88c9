//! Finds out how the producers of a topic place keys, so that a copy follows the records of its key.

use kalda_client::Client;
use kalda_operations::Partitioner;
use kalda_operations::placement::KeySample;

use crate::failure::Outcome;

/// The hash that explains the most keys of the first topic. The next topic decides between equals, and
/// at last that of Java does.
pub(super) async fn usual_hash(client: &Client, topics: [&str; 2]) -> Outcome<Partitioner> {
    let mut best = Partitioner::HASHES.to_vec();
    for topic in topics {
        if best.len() == 1 {
            break;
        }
        let sample = KeySample::read(&client.admin(), client.consumer()?, topic).await?;
        let most = best.iter().map(|hash| sample.fits(*hash)).max();
        best.retain(|hash| Some(sample.fits(*hash)) == most);
    }
    Ok(best[0])
}
