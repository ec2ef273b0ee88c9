//! This crate has no code. Its manifest asks for the features that only tests need.
//!
//! Cargo compiles a crate again, with all that depend on it, when the crate gets another feature. This crate is a
//! default member of the workspace, so `cargo run` and `cargo build` choose the same features as
//! `cargo test --workspace`. The published binaries are built with `--package kalda`, and have none of these features.
//! `cargo xtask tidy` names a feature that is missing here.
