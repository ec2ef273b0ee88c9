//! Waits until the mirrors of a topic have erased their copies.

use kalda_client::Admin;
use kalda_inspect::polling::Polling;
use kalda_moves::erase::{self, Follower, Mirrors, Order};

use super::erase::Limit;
use super::erasure::Erasure;
use crate::failure::Outcome;

/// What an erasure has reached outside of its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Followed {
    /// Whether the cluster remembers the erasure, so that restores apply it.
    pub(super) is_remembered: bool,
    /// The mirrors that have erased their copies.
    pub(super) erased: Vec<String>,
    /// The mirrors for which the erasure does not wait.
    pub(super) unconfirmed: Vec<String>,
    pending: Vec<String>,
}

pub(super) async fn follow(
    admin: &Admin,
    erasure: &Erasure,
    limit: Limit<'_>,
) -> Outcome<Followed> {
    let (mut waiting, wait) = (limit.wait_for(erasure.orders[0].id), Polling::start());
    loop {
        let mirrors = erase::mirrors(admin, &erasure.topic).await?;
        let followed = Followed::of(mirrors.unwrap_or_default(), &erasure.orders);
        if followed.pending.is_empty() {
            return Ok(followed);
        }
        waiting.go_on(followed.pending.iter().map(|copier| {
            format!("{copier}: see `kalda mirror status` in its target. If that cluster is gone, run `kalda jobs --release {copier}`")
        }))?;
        wait.pause().await;
    }
}

impl Followed {
    fn of(Mirrors { followers, sequences }: Mirrors, orders: &[Order]) -> Self {
        let sequence = |order: &Order| Some(sequences.iter().find(|(id, _)| *id == order.id)?.1);
        let needed = orders.iter().try_fold(0, |last, order| Some(sequence(order)?.max(last)));
        let mut followed = Self { is_remembered: needed.is_some(), ..Self::default() };
        for Follower { copier, sequence, .. } in followers {
            match sequence.zip(needed) {
                Some((reached, needed)) if reached >= needed => followed.erased.push(copier),
                Some(_) => followed.pending.push(copier),
                None => followed.unconfirmed.push(copier),
            }
        }
        followed
    }
}
