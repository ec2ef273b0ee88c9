//! Finds out how the producers of a topic place keys, so that a copy follows the records of its key.

use kalda_client::{Client, ErrorCode, OffsetSpec};
use kalda_moves::shrink::Partitioner;

use crate::failure::{Failure, Outcome};
use crate::offset_range::{OffsetRange, Selection, Start};

/// How many of the last offsets of each partition are read.
const SAMPLE_OFFSETS: i64 = 50;

/// The hash that explains the most keys of the first topic. The next topic decides between equals, and
/// at last that of Java does.
pub(super) async fn usual_hash(client: &Client, topics: [&str; 2]) -> Outcome<Partitioner> {
    let mut best = Partitioner::HASHES.to_vec();
    for topic in topics {
        if best.len() == 1 {
            break;
        }
        let fits = match count_fits(client, topic, &best).await {
            // A user who may only write to the target can still send copies there.
            Err(Failure::Client(it)) if it.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                continue;
            }
            counted => counted?,
        };
        let most = fits.iter().max();
        best = best.iter().zip(&fits).filter(|it| Some(it.1) == most).map(|it| *it.0).collect();
    }
    Ok(best[0])
}

async fn count_fits(client: &Client, topic: &str, hashes: &[Partitioner]) -> Outcome<Vec<usize>> {
    let (start, end) = (Start::BeforeEnd(SAMPLE_OFFSETS), Some(OffsetSpec::Latest));
    let selection = Selection { topic: topic.to_owned(), partition: None, start, end };
    let mut range = OffsetRange::open(client, &selection).await?;
    let (count, mut fits) = (range.partition_count as usize, vec![0; hashes.len()]);
    while let Some(records) = range.next().await? {
        for record in records {
            let at = Some(record.partition.partition as usize);
            for (hash, fits) in hashes.iter().zip(&mut fits) {
                *fits += usize::from(hash.place(record.key.as_deref(), count) == at);
            }
        }
    }
    Ok(fits)
}
