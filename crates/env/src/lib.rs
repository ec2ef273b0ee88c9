//! Interfaces to the operating system: clock, randomness, disk and threads, with their
//! implementations.
//!
//! Core crates take these as arguments instead of calling the system, so that a simulator can
//! replace them. This crate does not depend on Kafka's terms.

#[cfg(feature = "disk")]
pub mod blocking;
pub mod clock;
#[cfg(feature = "disk")]
pub mod disk;
pub mod log_limit;
pub mod rng;
pub mod seeded;
#[cfg(feature = "disk")]
pub mod shortage;
#[cfg(feature = "disk")]
pub mod threads;

pub use clock::{Clock, ManualClock, SystemClock};
#[cfg(feature = "disk")]
pub use disk::{Disk, DiskFile, FsDisk, OpenMode};
pub use log_limit::LogLimit;
pub use rng::{OsRng, Rng, random_uuid_bytes};
pub use seeded::SeededRng;
#[cfg(feature = "disk")]
pub use shortage::Shortage;
#[cfg(feature = "disk")]
pub use threads::{Ended, Job, Next, Pass, SystemThreads, Threads, Worker};
