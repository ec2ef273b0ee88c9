//! All entries, found by resource or by principal without a scan.
//!
//! A request for a topic looks up its literal name, the name `*`, and the name's beginnings, but only
//! those with the length of a known prefix. One pass over the name hashes all of them.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::sync::Arc;

use kalda_model::Uuid;
use kalda_protocol::stored::metadata::AccessControlEntryRecord;

use super::{Acl, AclFilter, EVERY_NAME, InvalidAcl, PatternKind, ResourceKind};
use crate::{Identity, Principal};

/// The entries of a cluster. Clones share all data; the first change after a clone copies the
/// index, but not the entries.
#[derive(Clone, Default)]
pub struct Acls(Arc<Index>);

#[derive(Clone, Default)]
struct Index {
    by_id: BTreeMap<Uuid, Arc<Acl>>,
    /// For the question whether a principal may use any resource of a kind.
    by_principal: PrincipalAcls,
    /// By [`NameHash`]. A vector, because names may collide.
    by_name: HashMap<u64, Vec<Arc<ResourceAcls>>, BuildHasherDefault<Hashed>>,
    /// For each resource kind the lengths of its prefixes, ascending, and how many have that length.
    prefix_lens: [Vec<(usize, usize)>; ResourceKind::ALL_VALUES.len()],
}

/// The entries with the same resource pattern.
#[derive(Clone)]
pub(crate) struct ResourceAcls {
    resource: ResourceKind,
    pub(crate) pattern: PatternKind,
    name: Arc<str>,
    /// Never empty.
    acls: PrincipalAcls,
}

impl ResourceAcls {
    /// The entries that apply to a client.
    pub(crate) fn of(&self, client: Client<'_>) -> impl Iterator<Item = &Acl> {
        self.acls.of(client)
    }

    fn is(&self, resource: ResourceKind, pattern: PatternKind, name: &str) -> bool {
        self.resource == resource && self.pattern == pattern && *self.name == *name
    }
}

/// The properties of a client that entries compare.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub(crate) who: Identity<'a>,
    /// Canonical: never an IPv4 address in an IPv6 address.
    pub(crate) host: IpAddr,
}

/// Entries by principal.
#[derive(Clone, Default)]
struct PrincipalAcls {
    /// The entries for `User:*`.
    everyone: Vec<Arc<Acl>>,
    /// The other entries, sorted by principal.
    others: Vec<Arc<Acl>>,
}

impl PrincipalAcls {
    fn of(&self, client: Client<'_>) -> impl Iterator<Item = &Acl> {
        let all =
            self.everyone.iter().chain(client.who.principals().flat_map(|it| self.exactly(it)));
        all.map(|acl| &**acl).filter(move |acl| acl.host.contains(client.host))
    }

    /// The entries with this principal.
    fn exactly(&self, principal: &Principal) -> &[Arc<Acl>] {
        if principal.is_wildcard() {
            return &self.everyone;
        }
        let start = self.others.partition_point(|acl| acl.principal < *principal);
        let len = self.others[start..].iter().take_while(|acl| acl.principal == *principal).count();
        &self.others[start..start + len]
    }

    fn insert(&mut self, acl: Arc<Acl>) {
        if acl.principal.is_wildcard() {
            self.everyone.push(acl);
        } else {
            let at = self.others.partition_point(|other| other.principal <= acl.principal);
            self.others.insert(at, acl);
        }
    }

    fn remove(&mut self, acl: &Arc<Acl>) {
        let acls = if acl.principal.is_wildcard() { &mut self.everyone } else { &mut self.others };
        acls.retain(|other| !Arc::ptr_eq(other, acl));
    }

    fn is_empty(&self) -> bool {
        self.everyone.is_empty() && self.others.is_empty()
    }
}

impl Acls {
    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.by_id.len()
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.by_id.is_empty()
    }

    /// Adds the entry of a metadata record. An entry with the same id is replaced.
    ///
    /// # Errors
    /// This version does not understand the record. The entry is not added.
    pub fn insert(
        &mut self,
        id: Uuid,
        record: &AccessControlEntryRecord,
    ) -> Result<(), InvalidAcl> {
        let acl = Arc::new(Acl::from_record(record)?);
        self.remove(id);
        let index = Arc::make_mut(&mut self.0);
        index.by_principal.insert(acl.clone());
        index.add_to_resource(&acl);
        index.by_id.insert(id, acl);
        Ok(())
    }

    /// Removes an entry and returns it.
    pub fn remove(&mut self, id: Uuid) -> Option<Arc<Acl>> {
        if !self.0.by_id.contains_key(&id) {
            return None;
        }
        let index = Arc::make_mut(&mut self.0);
        let acl = index.by_id.remove(&id)?;
        index.by_principal.remove(&acl);
        index.remove_from_resource(&acl);
        Some(acl)
    }

    /// Whether an equal entry exists, perhaps with another id. Creating it again is a success
    /// without effect.
    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        self.0.by_principal.exactly(&acl.principal).iter().any(|other| **other == *acl)
    }

    /// The entries that a filter finds, in the order of their ids.
    pub fn find<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = (Uuid, &'a Acl)> {
        let found = self.0.by_id.iter().filter(|(_, acl)| filter.matches(acl));
        found.map(|(id, acl)| (*id, &**acl))
    }

    /// The entries that apply to a client, for all resources.
    pub(crate) fn of(&self, client: Client<'_>) -> impl Iterator<Item = &Acl> {
        self.0.by_principal.of(client)
    }

    /// The entries for the name `*`.
    pub(crate) fn for_every_name(&self, resource: ResourceKind) -> Option<&ResourceAcls> {
        let hash = NameHash::new(resource).with(EVERY_NAME.as_bytes());
        self.0.find(hash, resource, PatternKind::Literal, EVERY_NAME)
    }

    /// Visits all entries that apply to a name, grouped by their pattern, until `visit` breaks.
    pub(crate) fn visit_matching<'a>(
        &'a self,
        resource: ResourceKind,
        name: &str,
        mut visit: impl FnMut(&'a ResourceAcls) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let index = &*self.0;
        if index.by_id.is_empty() {
            return ControlFlow::Continue(());
        }
        if name != EVERY_NAME
            && let Some(acls) = self.for_every_name(resource)
        {
            visit(acls)?;
        }
        let mut hash = NameHash::new(resource);
        let mut hashed = 0;
        let bytes = name.as_bytes();
        for (len, _) in &index.prefix_lens[place(resource)] {
            // A prefix that ends within a character is not in the index.
            let Some(prefix) = name.get(..*len) else { continue };
            hash = hash.with(&bytes[hashed..*len]);
            hashed = *len;
            if let Some(acls) = index.find(hash, resource, PatternKind::Prefixed, prefix) {
                visit(acls)?;
            }
        }
        hash = hash.with(&bytes[hashed..]);
        if let Some(acls) = index.find(hash, resource, PatternKind::Literal, name) {
            visit(acls)?;
        }
        ControlFlow::Continue(())
    }
}

impl Index {
    fn find(
        &self,
        hash: NameHash,
        resource: ResourceKind,
        pattern: PatternKind,
        name: &str,
    ) -> Option<&ResourceAcls> {
        let all = self.by_name.get(&hash.finish(pattern))?;
        all.iter().find(|acls| acls.is(resource, pattern, name)).map(|acls| &**acls)
    }

    fn add_to_resource(&mut self, acl: &Arc<Acl>) {
        let Acl { resource, pattern, ref name, .. } = **acl;
        let same_hash = self.by_name.entry(hash_of(acl)).or_default();
        if let Some(known) = same_hash.iter_mut().find(|acls| acls.is(resource, pattern, name)) {
            Arc::make_mut(known).acls.insert(acl.clone());
            return;
        }
        let mut acls = PrincipalAcls::default();
        acls.insert(acl.clone());
        same_hash.push(Arc::new(ResourceAcls { resource, pattern, name: name.clone(), acls }));
        if pattern == PatternKind::Prefixed {
            let lens = &mut self.prefix_lens[place(resource)];
            match lens.binary_search_by_key(&name.len(), |(len, _)| *len) {
                Ok(at) => lens[at].1 += 1,
                Err(at) => lens.insert(at, (name.len(), 1)),
            }
        }
    }

    fn remove_from_resource(&mut self, acl: &Arc<Acl>) {
        let Acl { resource, pattern, ref name, .. } = **acl;
        let hash = hash_of(acl);
        let Some(same_hash) = self.by_name.get_mut(&hash) else { return };
        let Some(at) = same_hash.iter().position(|acls| acls.is(resource, pattern, name)) else {
            return;
        };
        let known = Arc::make_mut(&mut same_hash[at]);
        known.acls.remove(acl);
        if !known.acls.is_empty() {
            return;
        }
        same_hash.remove(at);
        if same_hash.is_empty() {
            self.by_name.remove(&hash);
        }
        if pattern == PatternKind::Prefixed {
            let lens = &mut self.prefix_lens[place(resource)];
            if let Ok(at) = lens.binary_search_by_key(&name.len(), |(len, _)| *len) {
                lens[at].1 -= 1;
                if lens[at].1 == 0 {
                    lens.remove(at);
                }
            }
        }
    }
}

/// The place of a kind in an array of all kinds.
fn place(resource: ResourceKind) -> usize {
    (resource as usize) - (ResourceKind::Topic as usize)
}

fn hash_of(acl: &Acl) -> u64 {
    NameHash::new(acl.resource).with(acl.name.as_bytes()).finish(acl.pattern)
}

/// FNV-1a, which can continue from the hash of a prefix. Only operators add names to the index, so
/// clients cannot make it slow.
#[derive(Clone, Copy)]
struct NameHash(u64);

impl NameHash {
    const PRIME: u64 = 0x0100_0000_01b3;

    fn new(resource: ResourceKind) -> Self {
        Self(0xcbf2_9ce4_8422_2325).with(&[resource as u8])
    }

    fn with(self, bytes: &[u8]) -> Self {
        Self(
            bytes
                .iter()
                .fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(Self::PRIME)),
        )
    }

    fn finish(self, pattern: PatternKind) -> u64 {
        // The map uses the highest bits too, which short names do not reach.
        let hash = (self.0 ^ pattern as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ (hash >> 32)
    }
}

/// The hasher of a map whose keys are hashes.
#[derive(Default)]
struct Hashed(u64);

impl Hasher for Hashed {
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("the keys are u64");
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.by_id == other.0.by_id
    }
}

impl Eq for Acls {}

impl fmt::Debug for Acls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(&self.0.by_id).finish()
    }
}
