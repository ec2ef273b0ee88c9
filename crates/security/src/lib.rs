//! Kafka's security rules without input and output: who a client is, what it may do, and how fast.
//!
//! The server and the client call this crate. Time, random bytes and the content of files are
//! arguments, so every decision can be repeated in a test. The crate never logs, and its errors never
//! contain passwords, keys or tokens.
//!
//! - [`sasl`] and [`tls`] find out who a client is: its [`Principal`].
//! - [`Authorizer`] decides what it may do, with the [`Acls`] of the cluster.
//! - [`quota`] decides how long it must wait.
//!
//! ```
//! use kalda_security::{Authorizer, Operation, Principal, ResourceKind};
//!
//! let authorizer = Authorizer {
//!     super_users: kalda_security::parse_super_users("User:admin").unwrap().into(),
//!     ..Authorizer::default()
//! };
//! let may_read = |user| {
//!     let host = "10.0.0.1".parse().unwrap();
//!     let user = Principal::user(user);
//!     authorizer.authorize(&user, host, Operation::Read, ResourceKind::Topic, "orders").is_allowed
//! };
//! assert!(may_read("admin") && !may_read("alice"));
//! ```

mod acl;
mod authorizer;
mod connect;
pub mod jaas;
mod jvm;
mod principal;
pub mod quota;
pub mod sasl;
#[cfg(feature = "tls")]
pub mod tls;

pub use acl::{
    Acl, AclFilter, Acls, CLUSTER_NAME, Host, InvalidAcl, InvalidCreation, InvalidFilter,
    Operation, PatternFilter, PatternKind, Permission, ResourceKind, UnknownName,
};
pub use authorizer::{Authorizer, Rule, Verdict};
pub use connect::{
    ClientSecurity, InvalidSecurity, Lookup, SecurityProtocol, TlsConfig, UnknownProtocol,
};
pub use jvm::JvmProperties;
pub use principal::{Groups, Identity, InvalidPrincipal, Principal, parse_super_users};

/// The path of a `file:` URL. Java writes `file:/path`, other programs `file:///path`.
#[must_use]
pub fn file_url(url: &str) -> Option<&str> {
    let path = url.strip_prefix("file:")?;
    Some(path.strip_prefix("//").unwrap_or(path)).filter(|path| path.starts_with('/'))
}
