//! What clients may do: the authorizer of this node, and the audit log.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_env::Clock;
use kalda_metadata::{Image, shrink};
use kalda_protocol::{ApiKey, ErrorCode};
use kalda_security::{
    Acl, AclFilter, Authorizer, CLUSTER_NAME, Operation, Principal, ResourceKind, Rule, Verdict,
    parse_super_users,
};
use parking_lot::{Mutex, RwLock};

use super::audit::{AuditLog, Decided};
use crate::cluster::security::Caller;
use crate::cluster::security::ListenerKind;
use crate::config::BrokerConfig;
use crate::node::Node;

/// The authorizer with the access control entries of the published metadata. `None` if
/// `authorizer.class.name` is not set: then every client may do everything.
#[derive(Debug)]
pub(crate) struct AccessControl {
    authorizer: Option<RwLock<Rules>>,
    audit: AuditLog,
}

/// An authorizer, and the number of changes before it.
#[derive(Clone, Debug)]
struct Rules {
    version: u64,
    authorizer: Arc<Authorizer>,
    /// Whether an entry applies only to some addresses.
    name_hosts: bool,
    /// The topic that each staging topic of a shrink is a copy of.
    originals: Arc<BTreeMap<String, String>>,
    /// The source of each view.
    sources: Arc<BTreeMap<String, String>>,
}

impl Rules {
    /// To read or describe the copy of a shrink, a client also needs that right on the original.
    fn authorize(
        &self,
        caller: &Caller,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
    ) -> Verdict<'_> {
        let of = |name| {
            self.authorizer.authorize(caller.identity(), caller.address, operation, kind, name)
        };
        let shows = kind == ResourceKind::Topic
            && matches!(operation, Operation::Read | Operation::Describe);
        let original = self.originals.get(name).filter(|_| shows).map(|original| of(original));
        let verdict = original.filter(|verdict| !verdict.is_allowed).unwrap_or_else(|| of(name));
        let Some(source) = self
            .sources
            .get(name)
            .filter(|_| shows && operation == Operation::Read && verdict.is_allowed)
        else {
            return verdict;
        };
        // A denial on the source makes an exception from a wide grant. A view does not lift it, unless a grant is for the view alone.
        let is_for_view = matches!(verdict.rule, Rule::Acl(grant) if !grant.matches_name(source));
        let of_source = of(source);
        if !is_for_view && !of_source.is_allowed && matches!(of_source.rule, Rule::Acl(_)) {
            of_source
        } else {
            verdict
        }
    }
}

/// The last operation that the authorizer allowed a client. Most clients repeat it, and finding the
/// entry among thousands costs more than the rest of the check.
#[derive(Debug, Default)]
pub(crate) struct LastAllowed(Mutex<Option<Allowed>>);

#[derive(Debug)]
struct Allowed {
    version: u64,
    operation: Operation,
    kind: ResourceKind,
    name: String,
}

impl LastAllowed {
    fn is(&self, version: u64, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.0.lock().as_ref().is_some_and(|last| {
            (last.version, last.operation, last.kind) == (version, operation, kind)
                && last.name == name
        })
    }

    fn set(&self, version: u64, operation: Operation, kind: ResourceKind, name: &str) {
        let mut last = self.0.lock();
        // The old text keeps its memory.
        let mut text = last.take().map(|last| last.name).unwrap_or_default();
        text.clear();
        text.push_str(name);
        *last = Some(Allowed { version, operation, kind, name: text });
    }
}

/// A clone may get another principal, so it begins empty.
impl Clone for LastAllowed {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl AccessControl {
    /// Reads `authorizer.class.name`, `super.users` and `allow.everyone.if.no.acl.found`.
    ///
    /// # Errors
    /// One line that names the setting to change.
    pub(crate) fn load(config: &BrokerConfig, clock: Arc<dyn Clock>) -> Result<Self, String> {
        const SUPER_USERS: &str = "super.users";
        const OPEN: &str = "allow.everyone.if.no.acl.found";
        let audit = AuditLog::open(config, clock)?;
        let value = |name: &str| config.values.get(name).map(|value| value.trim());
        if value("authorizer.class.name").is_none_or(str::is_empty) {
            return Ok(Self { authorizer: None, audit });
        }
        let super_users = parse_super_users(value(SUPER_USERS).unwrap_or_default());
        let mut super_users = super_users.map_err(|error| format!("{SUPER_USERS}: {error}"))?;
        super_users.push(Principal::node_itself());
        let is_open = value(OPEN)
            .map(|value| value.trim().to_ascii_lowercase())
            .filter(|value| !value.is_empty());
        let is_open = is_open.map(|value| {
            value.parse().map_err(|_| format!("{OPEN} is true or false, not `{value}`"))
        });
        let authorizer = Authorizer {
            super_users: super_users.into(),
            allow_everyone_if_no_acl_found: is_open.transpose()?.unwrap_or(false),
            ..Authorizer::default()
        };
        let rules = Rules {
            version: 0,
            authorizer: Arc::new(authorizer),
            name_hosts: false,
            originals: Arc::default(),
            sources: Arc::default(),
        };
        Ok(Self { authorizer: Some(RwLock::new(rules)), audit })
    }

    /// Makes each denial an event of the node.
    pub(crate) fn reporting_to(mut self, node: &Arc<Node>) -> Self {
        self.audit.node = Some(Arc::clone(node));
        self
    }

    /// Takes over the entries of new metadata.
    pub(crate) fn update(&self, before: &Image, after: &Image) {
        let Some(rules) = &self.authorizer else { return };
        let originals = Arc::new(shrink::originals(after));
        let views = after
            .topics_with(kalda_metadata::VIEW_SOURCE)
            .map(|(view, source)| (view.name.to_string(), source.to_owned()));
        let sources = Arc::new(BTreeMap::from_iter(views));
        let Rules { version, authorizer, originals: known, sources: known_sources, .. } =
            rules.read().clone();
        if before.shares_security_with(after) && known == originals && known_sources == sources {
            return;
        }
        let mut new = Authorizer::clone(&authorizer);
        for removed in before.acls().filter(|acl| !after.has_acl(acl.id)) {
            new.acls.remove(removed.id);
        }
        for added in after.acls().filter(|acl| !before.has_acl(acl.id)) {
            if let Err(error) = new.acls.insert(added.id, added) {
                tracing::error!(
                    "an access control entry for {} {} has no effect: {error}",
                    added.principal,
                    added.resource_name
                );
            }
        }
        let name_hosts = after.acls().any(|acl| acl.host != "*");
        *rules.write() = Rules {
            version: version + 1,
            authorizer: Arc::new(new),
            name_hosts,
            originals,
            sources,
        };
    }

    /// The entries that a filter finds.
    pub(crate) fn find(&self, filter: &AclFilter) -> Vec<Acl> {
        let Some(rules) = &self.authorizer else { return Vec::new() };
        rules.read().authorizer.acls.find(filter).map(|(_, acl)| acl.clone()).collect()
    }

    /// The rights of a client for one request.
    #[inline]
    pub(crate) fn of<'a>(
        &'a self,
        caller: &'a Caller,
        api: ApiKey,
        place: ListenerKind,
    ) -> Access<'a> {
        let rules = self.authorizer.as_ref().map(|rules| rules.read().clone());
        let is_at_controllers = place == ListenerKind::Controllers;
        Access { rules, audit: &self.audit, caller, api, call: None, is_at_controllers }
    }

    /// Whether the rights of a request must be checked, or its changes recorded.
    pub(crate) fn is_needed(&self) -> bool {
        self.is_enabled() || self.audit.has_change(Operation::Alter)
    }

    /// Whether there is an authorizer.
    pub(crate) fn is_enabled(&self) -> bool {
        self.authorizer.is_some()
    }

    /// Whether a resource without any entry is open to all.
    pub(crate) fn is_open_by_default(&self) -> bool {
        self.authorizer
            .as_ref()
            .is_none_or(|rules| rules.read().authorizer.allow_everyone_if_no_acl_found)
    }

    /// Whether the rights of a principal depend on its address.
    pub(crate) fn depends_on_address(&self) -> bool {
        self.authorizer.as_ref().is_some_and(|rules| rules.read().name_hosts)
    }

    /// Whether a client may describe a topic now. The audit log gets nothing, because this is no
    /// request.
    pub(crate) fn shows_topic(&self, caller: &Caller, topic: &str) -> bool {
        self.shows(caller, ResourceKind::Topic, topic)
    }

    /// The same for any resource.
    pub(crate) fn shows(&self, caller: &Caller, kind: ResourceKind, name: &str) -> bool {
        let Some(rules) = &self.authorizer else { return true };
        let rules = rules.read().clone();
        rules.authorize(caller, Operation::Describe, kind, name).is_allowed
    }

    /// Whether this principal may do everything without an ACL.
    pub(crate) fn is_super_user(&self, principal: &Principal) -> bool {
        let Some(rules) = &self.authorizer else { return true };
        let authorizer = &rules.read().authorizer;
        authorizer.allow_everyone_if_no_acl_found || authorizer.super_users.contains(principal)
    }
}

/// The rights of a client during one request.
#[derive(Clone, Debug)]
pub(crate) struct Access<'a> {
    rules: Option<Rules>,
    audit: &'a AuditLog,
    pub(crate) caller: &'a Caller,
    api: ApiKey,
    /// The name of a call of Kalda's own in that request.
    call: Option<&'static str>,
    /// Whether the request came to a controller listener.
    pub(crate) is_at_controllers: bool,
}

impl Access<'_> {
    /// The same rights. The audit log names the call with each decision.
    pub(crate) fn in_call(&self, name: &'static str) -> Self {
        Self { call: Some(name), ..self.clone() }
    }

    /// Whether there is an authorizer.
    pub(crate) fn is_limited(&self) -> bool {
        self.rules.is_some()
    }

    /// Whether the client may do this. The audit log gets the decision.
    pub(crate) fn allows(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(operation, kind, name, Audit::All)
    }

    /// As [`Access::allows`], to select what the client sees. The audit log gets no denial, because the
    /// client did not request this resource.
    pub(crate) fn shows(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.decide(operation, kind, name, Audit::Successes)
    }

    /// Whether the client may describe the cluster, all topics and all groups, with their settings.
    pub(crate) fn shows_all(&self) -> bool {
        let Some(Rules { authorizer, .. }) = &self.rules else { return true };
        let all = [
            (ResourceKind::Cluster, CLUSTER_NAME),
            (ResourceKind::Topic, "*"),
            (ResourceKind::Group, "*"),
        ];
        let denials =
            AclFilter { permission: Some(kalda_security::Permission::Deny), ..AclFilter::ANY };
        // A denial makes an exception from a wide grant.
        let exceptions = authorizer.acls.find(&denials).map(|(_, acl)| (acl.resource, &*acl.name));
        let mut resources = all
            .into_iter()
            .chain(exceptions.filter(|(kind, _)| all.iter().any(|it| it.0 == *kind)));
        resources.all(|(kind, name)| {
            self.shows(Operation::Describe, kind, name)
                && self.shows(Operation::DescribeConfigs, kind, name)
        })
    }

    /// Records that the client changes a topic because of its rights to the cluster. Otherwise the audit
    /// log would not name the topic.
    pub(crate) fn note_change(&self, operation: Operation, topic: &str) {
        if !self.audit.has_change(operation) {
            return;
        }
        let (caller, kind) = (self.caller, ResourceKind::Cluster);
        let verdict = match &self.rules {
            Some(Rules { authorizer, .. }) => authorizer.authorize(
                caller.identity(),
                caller.address,
                operation,
                kind,
                CLUSTER_NAME,
            ),
            None => Rule::DefaultAllow.into(),
        };
        let kind = ResourceKind::Topic;
        self.record(operation, kind, topic, verdict);
    }

    /// Whether the client may act for `user`: only a broker, and only if it could give itself any right
    /// anyway by changing the ACLs. Later lines of the audit log name the user, so one line names both.
    pub(crate) fn allows_acting_for(&self, user: &Principal) -> bool {
        let (caller, operation) = (self.caller, Operation::ClusterAction);
        let decide = |operation| match &self.rules {
            Some(Rules { authorizer, .. }) => authorizer.authorize(
                caller.identity(),
                caller.address,
                operation,
                ResourceKind::Cluster,
                CLUSTER_NAME,
            ),
            None => Rule::DefaultAllow.into(),
        };
        let as_broker = decide(operation);
        let verdict = if as_broker.is_allowed { decide(Operation::Alter) } else { as_broker };
        let (kind, name) = (ResourceKind::User, &user.to_string());
        self.record(operation, kind, name, verdict);
        verdict.is_allowed
    }

    /// Whether the client may do this with at least one resource of a kind (KIP-679).
    pub(crate) fn allows_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        let Some(Rules { authorizer, .. }) = &self.rules else { return true };
        authorizer
            .authorize_any_resource(self.caller.identity(), self.caller.address, operation, kind)
            .is_allowed
    }

    /// Whether the client may do this with a topic.
    pub(crate) fn topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        self.check(operation, ResourceKind::Topic, name, ErrorCode::TopicAuthorizationFailed)
    }

    /// Whether the client may do this with a group.
    pub(crate) fn group(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        self.check(operation, ResourceKind::Group, name, ErrorCode::GroupAuthorizationFailed)
    }

    /// Whether the client may do this with the cluster.
    pub(crate) fn cluster(&self, operation: Operation) -> Result<(), ErrorCode> {
        let error = ErrorCode::ClusterAuthorizationFailed;
        self.check(operation, ResourceKind::Cluster, CLUSTER_NAME, error)
    }

    /// Whether the client may do this with a transactional id.
    pub(crate) fn transactional_id(
        &self,
        operation: Operation,
        name: &str,
    ) -> Result<(), ErrorCode> {
        let error = ErrorCode::TransactionalIdAuthorizationFailed;
        self.check(operation, ResourceKind::TransactionalId, name, error)
    }

    /// The bit set of `authorized_operations` in responses (KIP-430).
    pub(crate) fn operations(&self, kind: ResourceKind, name: &str) -> i32 {
        let (Some(rules), caller) = (&self.rules, self.caller) else { return i32::MIN };
        let mut bits =
            rules.authorizer.authorized_operations(caller.identity(), caller.address, kind, name);
        if rules.originals.contains_key(name) {
            for operation in [Operation::Read, Operation::Describe] {
                if !rules.authorize(caller, operation, kind, name).is_allowed {
                    bits &= !(1 << operation.code());
                }
            }
        }
        bits
    }

    /// Limits the operations in a response to those of the client, if the client requested them.
    pub(crate) fn limit(&self, operations: &mut i32, kind: ResourceKind, name: &str) {
        if *operations != i32::MIN && self.rules.is_some() {
            *operations = self.operations(kind, name);
        }
    }

    fn check(
        &self,
        operation: Operation,
        kind: ResourceKind,
        name: &str,
        error: ErrorCode,
    ) -> Result<(), ErrorCode> {
        if self.allows(operation, kind, name) { Ok(()) } else { Err(error) }
    }

    fn record(&self, operation: Operation, kind: ResourceKind, name: &str, verdict: Verdict<'_>) {
        let (caller, api, call) = (self.caller, self.api, self.call);
        self.audit.write(Decided { caller, api, call, operation, kind, name, verdict });
    }

    fn decide(&self, operation: Operation, kind: ResourceKind, name: &str, audit: Audit) -> bool {
        let caller = self.caller;
        let Some(rules @ Rules { version, .. }) = &self.rules else {
            if audit == Audit::All && self.audit.has_change(operation) {
                let verdict = Rule::DefaultAllow.into();
                self.record(operation, kind, name, verdict);
            }
            return true;
        };
        let has_successes = match audit {
            Audit::All => self.audit.has_successes(operation),
            Audit::Successes => self.audit.has_all(),
        };
        if !has_successes && caller.allowed.is(*version, operation, kind, name) {
            return true;
        }
        let verdict = rules.authorize(caller, operation, kind, name);
        if has_successes || (!verdict.is_allowed && audit == Audit::All) {
            self.record(operation, kind, name, verdict);
        }
        if verdict.is_allowed && !has_successes {
            caller.allowed.set(*version, operation, kind, name);
        }
        verdict.is_allowed
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Audit {
    All,
    Successes,
}

impl AccessControl {
    /// A principal that an ACL denies the records of `original`, and that could read a copy of them in the topic `copy`.
    pub(crate) fn new_reader(&self, original: &str, copy: &str) -> Option<Principal> {
        let authorizer = Arc::clone(&self.authorizer.as_ref()?.read().authorizer);
        let filter = AclFilter {
            resource: Some(ResourceKind::Topic),
            name: Some(original.to_owned()),
            pattern: kalda_security::PatternFilter::Match,
            permission: Some(kalda_security::Permission::Deny),
            ..AclFilter::ANY
        };
        let denials = authorizer.acls.find(&filter).map(|(_, acl)| acl);
        let host = std::net::Ipv4Addr::UNSPECIFIED.into();
        let reads_copy = |principal: &&Principal| {
            authorizer
                .authorize(*principal, host, Operation::Read, ResourceKind::Topic, copy)
                .is_allowed
        };
        let denials = denials.filter(|acl| {
            matches!(acl.operation, Operation::Read | Operation::All) && !acl.matches_name(copy)
        });
        denials.map(|acl| &acl.principal).find(reads_copy).cloned()
    }
}
