//! What applications use at commit 9fd6cb1 must stay.
//!
//! The modules use every public item of the client of that commit: its signature, fields, variants and
//! traits. They must never change: a line that no longer compiles is an application that no longer
//! compiles. [`running`] runs such an application.

#![allow(dead_code, unused_imports, clippy::all, reason = "most is only compiled")]

mod admin_calls;
mod admin_types;
mod configuring;
mod connecting;
mod consuming;
mod implementing;
mod producing;
mod requesting;
mod running;
