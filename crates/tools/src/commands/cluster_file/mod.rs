//! The cluster as a file: the tools `apply` and `export-config`. See `docs/cluster-file.md`.
//!
//! A file and a running cluster both become a `State`. The plan is their difference. Only `current`,
//! `check` and `perform` use the network.

pub(super) mod apply;
pub(super) mod check;
mod convert;
mod current;
mod defaults;
mod document;
pub(super) mod export;
mod files;
mod perform;
mod plan;
mod problems;
mod read;
mod replicas;
mod rules;
mod state;
#[cfg(test)]
mod tests;
mod totals;
mod views;
mod write;
