//! Collects pieces of any partitions into large objects, because stores charge for each request.

use tokio::task::JoinSet;

use crate::error::refuse;
use crate::manifest::{Pack, Piece};
use crate::{Repository, Result};

/// The most packs that are uploaded at the same time.
const UPLOADS_MAX: usize = 3;

pub(super) struct Packs {
    repository: Repository,
    pack: Pack,
    content: Vec<u8>,
    uploads: JoinSet<Result<bool>>,
}

impl Packs {
    pub(super) fn new(repository: &Repository, number: u64) -> Self {
        let (repository, pack) = (repository.clone(), new_pack(repository, number));
        Self { repository, pack, content: Vec::new(), uploads: JoinSet::new() }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.content.len()
    }

    /// Adds batches, and gives their piece its place.
    pub(super) fn add(&mut self, batches: &[u8], piece: &mut Piece) -> Result<()> {
        (piece.pack, piece.at) = (self.pack, self.content.len() as u64);
        let sealed = self.repository.seal(&piece.place(), batches)?;
        piece.len = sealed.len() as u64;
        self.content.extend(sealed);
        Ok(())
    }

    /// Begins to upload the pack.
    pub(super) async fn send(&mut self) -> Result<()> {
        if self.content.is_empty() {
            return Ok(());
        }
        self.await_uploads(UPLOADS_MAX - 1).await?;
        let (repository, key) = (self.repository.clone(), self.pack.key());
        let content = std::mem::take(&mut self.content).into();
        self.uploads.spawn(async move { repository.create(&key, content).await });
        self.pack = new_pack(&self.repository, self.pack.0);
        Ok(())
    }

    /// Returns when all pieces are durable.
    pub(super) async fn flush(&mut self) -> Result<()> {
        self.send().await?;
        self.await_uploads(0).await
    }

    async fn await_uploads(&mut self, left: usize) -> Result<()> {
        while self.uploads.len() > left
            && let Some(upload) = self.uploads.join_next().await
        {
            if !upload.expect("an upload does not panic")? {
                return refuse("the random name of a new object is in use");
            }
        }
        Ok(())
    }
}

fn new_pack(repository: &Repository, number: u64) -> Pack {
    Pack(number, repository.rng.below(u64::MAX))
}
