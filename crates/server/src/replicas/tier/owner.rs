//! Reads and writes the objects that say who owns the store. [`Marks::judge`] decides.
//!
//! A broker that may not write also deletes nothing, and keeps its local segments. It still reads.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_bucket::BucketError;
use kalda_env::random_uuid_bytes;
use kalda_extensions::state::store::NOTE;
use kalda_metadata::Image;
use kalda_metadata::Notes;
use kalda_model::{Offset, Uuid};
use kalda_protocol::ErrorCode;
use kalda_tier::{Access, Adoption, Aim, Claim, Claimant, Mark, Marks, NotOwned, Objection};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::store::{Pages, json_of};
use super::{Tier, TierError, topics_in_store};
use crate::cluster::notes::Change;

/// How long a broker waits for metadata that the writer of the mark has seen.
const LAG_MAX: Duration = Duration::from_secs(2);
/// An upload counts for this long after a read of the mark has begun. A claim waits as long for the former owner.
const LEASE: Duration = Duration::from_secs(3);
/// How much of a place without a mark is searched for objects.
const PAGES_MAX: usize = 100;

/// What this broker knows about the owner of its store.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// It stays the same while the store does not respond.
    access: Mutex<Access>,
    /// When the last look began that has found the cluster to be the owner.
    confirmed: Mutex<Option<Instant>>,
    /// Whether this broker has written objects since it last renewed the mark.
    has_written: AtomicBool,
    /// Whether a replica here has records that only the store has.
    needs_objects: AtomicBool,
    /// [`Mark::was_claimed`].
    was_claimed: AtomicBool,
    /// Held while the mark is read for a change.
    changing: tokio::sync::Mutex<()>,
}

impl Ownership {
    pub(super) fn access(&self) -> Access {
        self.access.lock().clone()
    }

    pub(super) fn is_own(&self) -> bool {
        matches!(*self.access.lock(), Access::Own(_))
    }

    fn is_confirmed_within(&self, time: Duration) -> bool {
        self.is_own() && self.confirmed.lock().is_some_and(|it| it.elapsed() < time)
    }

    pub(super) fn was_claimed(&self) -> bool {
        self.was_claimed.load(Ordering::Relaxed)
    }

    pub(super) fn refusal(&self) -> Option<String> {
        match &*self.access.lock() {
            Access::Refused(why) => Some(why.clone()),
            _ => None,
        }
    }

    pub(super) fn set_needs_objects(&self, needs_objects: bool) {
        self.needs_objects.store(needs_objects, Ordering::Relaxed);
    }
}

impl Tier {
    /// Called before an upload. It reads the mark only if the last look was not a success.
    pub(super) async fn may_write(&self) -> Result<(), TierError> {
        self.ownership.has_written.store(true, Ordering::Relaxed);
        if self.ownership.is_own() { Ok(()) } else { self.confirm(Aim::Write).await }
    }

    /// Reads the mark. Called before a deletion, and before an upload counts.
    pub(super) async fn confirm(&self, aim: Aim) -> Result<(), TierError> {
        match self.look(aim).await? {
            Access::Refused(why) => Err(TierError::Unavailable(why)),
            _ => Ok(()),
        }
    }

    /// Like [`Tier::confirm`], without a request while no claim of another cluster can have ended.
    pub(super) async fn hold_lease(&self) -> Result<(), TierError> {
        let is_held = self.has_leases() && self.ownership.is_confirmed_within(LEASE);
        if is_held { Ok(()) } else { self.confirm(Aim::Write).await }
    }

    /// Runs beside an upload, so that producers rarely wait for the mark.
    pub(super) async fn renew_lease(&self) {
        if self.has_leases() && !self.ownership.is_confirmed_within(LEASE / 2) {
            let _logged = self.look(Aim::Write).await;
        }
    }

    /// A volume can be unmounted at any time, and a look at it costs little.
    fn has_leases(&self) -> bool {
        self.settings.location.directory().is_none()
    }

    /// The look of each round. A store that no topic uses gets no requests.
    pub(super) async fn watch_owner(&self) {
        let is_used = !topics_in_store(&self.node.image()).is_empty();
        let is_settled = matches!(self.ownership.access(), Access::Free | Access::Own(_));
        let aim = match self.ownership.has_written.swap(false, Ordering::Relaxed) {
            true => Aim::Renew,
            false if is_used => Aim::Write,
            false if is_settled && self.store.is_up() => return,
            false => Aim::Look,
        };
        let _logged = self.look(aim).await;
    }

    /// Makes this life the only owner of what this broker sees.
    pub(super) async fn claim(&self) -> Result<(), TierError> {
        let alone = self.ownership.changing.lock().await;
        let (life, key) = (self.node.image().life(), self.settings.layout.mark());
        let who = Claimant { cluster_id: &self.node.cluster_id, life: life.as_ref() };
        let found = match self.store.raw(async |bucket| bucket.read(&key).await).await {
            Err(error @ BucketError::Unavailable(_)) => return Err(error.into()),
            read => read.ok().and_then(|text| serde_json::from_slice(&text).ok()),
        };
        let found = match found {
            Some(stored) => Some(
                Marks { stored, first: None, claim: self.last_claim().await? }.in_force().clone(),
            ),
            None => None,
        };
        let claim =
            Claim::plan(found, self.node.image().store_id(), who, || self.random_id().to_string());
        if claim.keeps_snapshot {
            self.store
                .put_json(&format!("{}/kept", self.settings.layout.kept_snapshot()), &true)
                .await?;
            self.store.put_json(&self.settings.layout.undone(), &true).await?;
        }
        if claim.is_new_store {
            self.forget_lost_copies().await?;
        }
        self.store.put_json(&self.settings.layout.claim(), &claim.mark).await?;
        self.store.put_json(&key, &claim.mark).await?;
        self.note(&claim.mark.id, Change::Set).await?;
        tracing::warn!("an operator has made this cluster the only owner of {}", self.place());
        drop(alone);
        if claim.displaces_owner && self.has_leases() {
            tokio::time::sleep(LEASE).await;
        }
        Ok(())
    }

    /// Whether this is the live broker with the lowest id, which keeps the descriptions and the inventory.
    pub(super) fn is_first(&self, image: &Image) -> bool {
        image.brokers.values().find(|it| !it.fenced).map(|it| it.id) == Some(self.node.id)
    }

    /// The URL and the prefix, for people.
    pub(super) fn place(&self) -> String {
        match self.settings.layout.prefix() {
            "" => self.settings.location.to_string(),
            prefix => format!("{}/{prefix}", self.settings.location),
        }
    }

    pub(super) fn random_id(&self) -> Uuid {
        loop {
            if let Some(id) = Uuid::from_random(random_uuid_bytes(&*self.node.rng)) {
                return id;
            }
        }
    }

    pub(super) async fn look(&self, aim: Aim) -> Result<Access, TierError> {
        let begun = Instant::now();
        let found = match self.judge(aim, None).await {
            Ok(Some(access)) => Ok(access),
            Ok(None) => self.change(aim).await,
            Err(error) => Err(error),
        };
        let access = self.store.observed(found).await?;
        *self.ownership.confirmed.lock() = matches!(access, Access::Own(_)).then_some(begun);
        let before = std::mem::replace(&mut *self.ownership.access.lock(), access.clone());
        match (&before, &access) {
            _ if before == access => {}
            (_, Access::Refused(why)) => tracing::error!("{why}"),
            (Access::Refused(_), _) => {
                tracing::info!("this broker may write to {} now", self.place())
            }
            _ => {}
        }
        if before != access && matches!(access, Access::Own(_)) {
            self.due.notify_one();
        }
        Ok(access)
    }

    async fn change(&self, aim: Aim) -> Result<Access, TierError> {
        let alone = self.ownership.changing.lock().await;
        // Another broker may be faster with the mark, and again with its note.
        for _ in 0..3 {
            if let Some(access) = self.judge(aim, Some(&alone)).await? {
                return Ok(access);
            }
        }
        Err(TierError::Unavailable(format!("the owner file of {} cannot be read", self.place())))
    }

    /// `None` if something must be written and the caller lacks the lock, or if another broker was faster.
    async fn judge(
        &self,
        aim: Aim,
        lock: Option<&tokio::sync::MutexGuard<'_, ()>>,
    ) -> Result<Option<Access>, TierError> {
        // The note is written after the mark, so it is read before it.
        let (noted, key) =
            (self.node.image().store_id().map(str::to_owned), self.settings.layout.mark());
        let mark = match self.store.raw(async |bucket| bucket.read(&key).await).await {
            Ok(text) => match serde_json::from_slice::<Mark>(&text) {
                Ok(mark) => mark,
                Err(_) => return Ok(Some(self.refused(&NotOwned::Damaged))),
            },
            Err(BucketError::Missing(_)) if noted.is_some() => {
                return Ok(Some(self.refused(&NotOwned::AnotherStore)));
            }
            // S3 refuses to say that an object is missing unless the login may list the bucket.
            Err(error @ (BucketError::Missing(_) | BucketError::Refused(_))) if noted.is_none() => {
                let is_missing = matches!(error, BucketError::Missing(_));
                if lock.is_none() {
                    return Ok(None);
                } else if let Err(why) = self.adopt().await? {
                    return Ok(Some(self.refused(&why)));
                } else if aim == Aim::Look && is_missing {
                    return Ok(Some(Access::Free));
                }
                let Some(mark) = self.create_mark(error).await? else { return Ok(None) };
                mark
            }
            Err(error) => return Err(error.into()),
        };
        let first = self.overwritten_first(&mark, noted.as_deref()).await?;
        let marks = Marks { stored: mark, first, claim: self.last_claim().await? };
        self.catch_up_with(marks.in_force()).await;
        let life = self.node.image().life();
        let who = Claimant { cluster_id: &self.node.cluster_id, life: life.as_ref() };
        let aim = if self.node.is_stopping() { Aim::Look } else { aim };
        let owned = match marks.judge(noted.as_deref(), who, aim) {
            Ok(owned) => owned,
            Err(why) => return Ok(Some(self.refused(&why))),
        };
        if (owned.needs_note || owned.renewal.is_some()) && lock.is_none() {
            return Ok(None);
        }
        if owned.needs_note {
            self.store.put_json(&self.settings.layout.receipt(&owned.mark.id), &true).await?;
            if !self.note(&owned.mark.id, Change::Append).await? {
                return Ok(None);
            }
        }
        if let Some(renewed) = &owned.renewal {
            self.store.put_json(&key, renewed).await?;
            if self.last_claim().await?.is_some_and(|claim| claim.overrules(renewed)) {
                return Ok(None);
            }
        }
        self.ownership.was_claimed.store(owned.mark.was_claimed(), Ordering::Relaxed);
        Ok(Some(Access::Own(owned.mark.tenure())))
    }

    /// The mark with the noted id, if another broker of this cluster has overwritten it with its own first `mark`.
    async fn overwritten_first(
        &self,
        mark: &Mark,
        noted: Option<&str>,
    ) -> Result<Option<Mark>, TierError> {
        let Some(first) = noted.and_then(|id| mark.rival(id, &self.node.cluster_id)) else {
            return Ok(None);
        };
        let key = self.settings.layout.receipt(&first.id);
        match self.store.raw(async |bucket| bucket.read(&key).await).await {
            Ok(_) => Ok(Some(first)),
            Err(BucketError::Missing(_) | BucketError::Refused(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The copy of the mark that the last claim has written.
    async fn last_claim(&self) -> Result<Option<Mark>, TierError> {
        let key = self.settings.layout.claim();
        match self.store.raw(async |bucket| bucket.read(&key).await).await {
            Ok(text) => Ok(serde_json::from_slice(&text).ok()),
            // S3 refuses a missing object to a login that may not list the bucket.
            Err(BucketError::Missing(_) | BucketError::Refused(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Waits briefly for metadata that the writer of the mark has seen.
    async fn catch_up_with(&self, mark: &Mark) {
        let life = self.node.image().life();
        let objection =
            mark.objection(Claimant { cluster_id: &self.node.cluster_id, life: life.as_ref() });
        // A broker that already refuses must not make each producer wait.
        if let (Some(Objection::Ahead(offset)), None) = (objection, self.ownership.refusal()) {
            let _behind = tokio::time::timeout(LAG_MAX, self.node.published(Offset(offset))).await;
        }
    }

    /// `None` if the place has a mark by now. `unread` is why it could not be read.
    async fn create_mark(&self, unread: BucketError) -> Result<Option<Mark>, TierError> {
        let (life, key) = (self.node.image().life(), self.settings.layout.mark());
        let who = Claimant { cluster_id: &self.node.cluster_id, life: life.as_ref() };
        let mark = Mark::new(self.random_id().to_string(), who);
        match (
            self.store.raw(async |bucket| bucket.create(&key, json_of(&mark)).await).await,
            unread,
        ) {
            (Ok(()), _) => {}
            (Err(BucketError::Exists(_)), _) => return Ok(None),
            // Not every store has conditional writes.
            (
                Err(BucketError::Refused(_) | BucketError::Unconditional(_)),
                BucketError::Missing(_),
            ) => self.store.put_json(&key, &mark).await?,
            (Err(error), _) => return Err(error.into()),
        }
        tracing::info!("{} now has the owner file of this cluster", self.place());
        Ok(Some(mark))
    }

    /// Writes the id of the mark to the metadata. Returns false if that has another one, which only `Set` replaces.
    async fn note(&self, id: &str, change: Change) -> Result<bool, TierError> {
        let failed = |why: &dyn std::fmt::Display| {
            TierError::Unavailable(format!(
                "the controller has not recorded the object store: {why}"
            ))
        };
        let resource = Notes::General.resource();
        match self.cluster.note(&resource, NOTE, change, id.to_owned()).await {
            Ok(()) => {}
            // Apache Kafka and earlier releases keep no such note.
            Err((
                ErrorCode::BrokerIdNotRegistered
                | ErrorCode::InvalidRequest
                | ErrorCode::ClusterAuthorizationFailed,
                _,
            )) => return Ok(true),
            Err((_, why)) => return Err(failed(&why)),
        }
        self.node
            .until_seen(|image| {
                image.store_id().is_some_and(|it| it == id || change == Change::Append)
            })
            .await;
        self.node
            .image()
            .store_id()
            .map(|noted| noted == id)
            .ok_or_else(|| failed(&"this broker lags"))
    }

    /// Lists a place without a mark until it is clear whether it is this cluster's.
    async fn adopt(&self) -> Result<Result<(), NotOwned>, TierError> {
        let life = self.node.image().life();
        let who = Claimant { cluster_id: &self.node.cluster_id, life: life.as_ref() };
        let needs_objects = self.ownership.needs_objects.load(Ordering::Relaxed);
        let Some(mut adoption) = Adoption::begin(who, needs_objects) else { return Ok(Ok(())) };
        let mut pages = Pages::of_place(&self.settings.layout);
        for _ in 0..PAGES_MAX {
            let page = match pages.next(&self.store).await {
                Ok(Some(page)) => page,
                Ok(None) => return Ok(adoption.end(true)),
                // The login of Aiven's plugin may lack the right to list.
                Err(BucketError::Refused(_)) => break,
                Err(error) => return Err(error.into()),
            };
            let named = page.iter().filter_map(|it| self.settings.layout.named(&it.key));
            let mut topics: Vec<_> = named.map(|it| it.partition.id).collect();
            if let Some(first) =
                page.iter().find(|it| self.diskless.keys.object_at(&it.key).is_some())
            {
                let owner = self.store.range(&first.key, 0..16).await?;
                topics.extend(owner.first_chunk().map(|id| Uuid::from_bytes(*id)));
            }
            let image = self.node.image();
            if topics.iter().any(|id| adoption.on_object(image.topics.by_id(*id).is_some())) {
                return Ok(Ok(()));
            }
        }
        Ok(adoption.end(false))
    }

    fn refused(&self, why: &NotOwned) -> Access {
        Access::Refused(format!(
            "broker {} neither writes nor deletes objects, because {} {why}",
            self.node.id,
            self.place()
        ))
    }
}
