//! Results observed on Apache Kafka, and a comparison with a model that scans all entries.

use std::net::Ipv4Addr;

use kalda_model::Uuid;
use proptest::prelude::*;

use super::*;
use crate::Host;
use crate::acl::CLUSTER_NAME;

const HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

/// An entry on a topic from a text such as `allow User:bob READ literal ab`.
fn topic_acl(text: &str) -> Acl {
    let words: Vec<&str> = text.split(' ').collect();
    let [permission, principal, operation, pattern, name] = words[..] else {
        panic!("{text}: not five words")
    };
    Acl {
        resource: ResourceKind::Topic,
        pattern: pattern.parse().unwrap(),
        name: name.into(),
        principal: principal.parse().unwrap(),
        host: Host::new("*"),
        operation: operation.parse().unwrap(),
        permission: permission.parse().unwrap(),
    }
}

fn with_acls(acls: &[Acl]) -> Authorizer {
    let mut authorizer = Authorizer::default();
    for (id, acl) in acls.iter().enumerate() {
        let id = Uuid(id as u128);
        authorizer.acls.insert(id, &acl.to_record(id)).unwrap();
    }
    authorizer
}

fn with(acls: &[&str]) -> Authorizer {
    with_acls(&acls.iter().map(|text| topic_acl(text)).collect::<Vec<_>>())
}

/// Whether `User:bob` may execute an operation on the topic `ab`.
fn may(authorizer: &Authorizer, operation: Operation) -> bool {
    let bob = Principal::user("bob");
    authorizer.authorize(&bob, HOST, operation, ResourceKind::Topic, "ab").is_allowed
}

fn may_read(acls: &[&str]) -> bool {
    may(&with(acls), Operation::Read)
}

#[test]
fn a_deny_wins_over_every_allow() {
    assert!(may_read(&["allow User:bob READ literal ab"]));
    assert!(!may_read(&["allow User:bob READ literal ab", "deny User:bob READ prefixed a"]));
    assert!(!may_read(&["allow User:bob READ prefixed a", "deny User:bob READ literal *"]));
}

#[test]
fn a_star_is_a_wildcard_in_literal_patterns_only_and_only_alone() {
    assert!(may_read(&["allow User:bob READ literal *"]));
    assert!(!may_read(&["allow User:bob READ literal a*"]));
    assert!(!may_read(&["allow User:bob READ prefixed *"]));
}

#[test]
fn an_allowed_operation_may_imply_describe_and_a_denied_one_does_not() {
    let may = |acls: &[&str], operation| may(&with(acls), operation);
    assert!(may(&["allow User:bob READ literal ab"], Operation::Describe));
    assert!(!may(&["allow User:bob CREATE literal ab"], Operation::Describe));
    assert!(may(&["allow User:bob ALTER_CONFIGS literal ab"], Operation::DescribeConfigs));
    let denied = "deny User:bob READ literal ab";
    assert!(may(&["allow User:bob DESCRIBE literal ab", denied], Operation::Describe));
    let acls = ["allow User:bob READ literal ab", "deny User:bob DESCRIBE literal ab"];
    assert!(may(&acls, Operation::Read));
    assert!(!may(&acls, Operation::Describe));
}

#[test]
fn without_any_entry_for_the_resource_the_setting_decides() {
    let open = |acls: &[&str]| {
        let authorizer = Authorizer { allow_everyone_if_no_acl_found: true, ..with(acls) };
        may(&authorizer, Operation::Read)
    };
    assert!(open(&[]));
    assert!(open(&["allow User:eve READ literal zz"]));
    assert!(!open(&["allow User:eve READ literal ab"]));
    assert!(!open(&["allow User:eve READ literal *"]));
    assert!(!may_read(&[]));
}

#[test]
fn super_users_are_exact_and_no_deny_stops_them() {
    let super_user = |name| Authorizer {
        super_users: [Principal::user(name)].into(),
        ..with(&["deny User:bob ALL literal *"])
    };
    assert!(may(&super_user("bob"), Operation::Read));
    assert!(!may(&super_user("*"), Operation::Read));
}

#[test]
fn the_wildcard_principal_stands_for_all_kinds() {
    let authorizer = with(&["allow User:* READ literal ab"]);
    let group: Principal = "Group:g".parse().unwrap();
    let verdict = authorizer.authorize(&group, HOST, Operation::Read, ResourceKind::Topic, "ab");
    assert!(verdict.is_allowed);
}

#[test]
fn hosts_are_addresses_or_ranges() {
    let from = |host: &str| {
        let acl = Acl { host: Host::new(host), ..topic_acl("allow User:bob READ literal ab") };
        may(&with_acls(&[acl]), Operation::Read)
    };
    assert!(from("10.0.0.1") && from("10.0.0.0/8"));
    assert!(!from("10.0.0.2") && !from("192.168.0.0/16") && !from("localhost"));
}

#[test]
fn an_ipv4_client_of_an_ipv6_socket_has_its_ipv4_address() {
    let acl = Acl { host: Host::new("10.0.0.1"), ..topic_acl("allow User:bob READ literal ab") };
    let (authorizer, bob) = (with_acls(&[acl]), Principal::user("bob"));
    let host = "::ffff:10.0.0.1".parse().unwrap();
    let verdict = authorizer.authorize(&bob, host, Operation::Read, ResourceKind::Topic, "ab");
    assert!(verdict.is_allowed);
}

/// CVE-2024-27309: Kafka forgot the other entries of a resource when one was removed.
#[test]
fn removing_one_entry_of_a_resource_keeps_the_others() {
    let mut authorizer = with(&[
        "allow User:bob ALL literal ab",
        "deny User:bob READ literal ab",
        "allow User:eve READ literal ab",
    ]);
    let before = authorizer.clone();
    assert!(authorizer.acls.remove(Uuid(2)).is_some());
    assert!(authorizer.acls.remove(Uuid(2)).is_none());
    assert!(!may(&authorizer, Operation::Read) && may(&authorizer, Operation::Write));
    assert!(authorizer.acls.remove(Uuid(1)).is_some());
    assert!(may(&authorizer, Operation::Read) && !may(&before, Operation::Read));
    assert_eq!((authorizer.acls.len(), before.acls.len()), (1, 3));
}

#[test]
fn authorized_operations_are_a_bit_set() {
    let bits = |authorizer: &Authorizer, resource, name| {
        authorizer.authorized_operations(&Principal::user("bob"), HOST, resource, name)
    };
    let authorizer = with(&["allow User:bob WRITE prefixed f"]);
    assert_eq!(bits(&authorizer, ResourceKind::Topic, "foo"), 272);
    assert_eq!(bits(&authorizer, ResourceKind::Topic, "bar"), 0);
    let authorizer = Authorizer { allow_everyone_if_no_acl_found: true, ..authorizer };
    assert_eq!(bits(&authorizer, ResourceKind::Topic, "bar"), 3576);
    assert_eq!(bits(&authorizer, ResourceKind::Cluster, CLUSTER_NAME), 8096);
}

/// KIP-679: an idempotent producer needs WRITE on any topic.
#[test]
fn one_resource_that_is_not_denied_is_enough_for_any_resource() {
    let any = |acls: &[&str]| {
        let (authorizer, bob) = (with(acls), Principal::user("bob"));
        authorizer
            .authorize_any_resource(&bob, HOST, Operation::Write, ResourceKind::Topic)
            .is_allowed
    };
    assert!(any(&["allow User:bob WRITE literal ab"]));
    assert!(!any(&["allow User:bob READ literal ab"]));
    assert!(!any(&["allow User:bob WRITE literal ab", "deny User:* WRITE prefixed a"]));
    assert!(any(&["allow User:bob WRITE prefixed ab", "deny User:bob WRITE literal ab"]));
    assert!(any(&["allow User:bob WRITE literal *", "deny User:bob WRITE prefixed a"]));
    assert!(!any(&["allow User:bob WRITE prefixed ab", "deny User:bob WRITE literal *"]));
}

#[test]
fn the_rule_names_what_decided_in_kafkas_words() {
    let bob = Principal::user("bob");
    let rule = |authorizer: &Authorizer| {
        let verdict = authorizer.authorize(&bob, HOST, Operation::Read, ResourceKind::Topic, "ab");
        verdict.rule.to_string()
    };
    let text = "MatchingAcl(acl=StandardAcl(resourceType=TOPIC, resourceName=a, \
                patternType=PREFIXED, principal=User:bob, host=*, operation=ALL, \
                permissionType=DENY))";
    assert_eq!(rule(&with(&["deny User:bob ALL prefixed a"])), text);
    assert_eq!(rule(&with(&[])), "DefaultDeny");
    let super_users = [bob.clone()].into();
    assert_eq!(rule(&Authorizer { super_users, ..Authorizer::default() }), "SuperUser");
}

/// The rules as the reference states them, with a scan of all entries.
fn model(authorizer: &Authorizer, acls: &[Acl], operation: Operation, name: &str) -> bool {
    let matching: Vec<&Acl> = acls.iter().filter(|acl| acl.matches_name(name)).collect();
    let decides = |acl: &&&Acl| {
        let implies = acl.permission == Permission::Allow
            && operation == Operation::Describe
            && [Operation::Read, Operation::Write].contains(&acl.operation);
        ["User:bob", "User:*"].contains(&acl.principal.to_string().as_str())
            && ["*", "10.0.0.1"].contains(&acl.host.text())
            && (acl.operation == operation || acl.operation == Operation::All || implies)
    };
    let deciding: Vec<Permission> =
        matching.iter().filter(decides).map(|acl| acl.permission).collect();
    if deciding.contains(&Permission::Deny) {
        return false;
    }
    !deciding.is_empty() || (matching.is_empty() && authorizer.allow_everyone_if_no_acl_found)
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let principal = prop::sample::select(vec!["User:bob", "User:eve", "User:*", "Group:bob"]);
    let host = prop::sample::select(vec!["*", "10.0.0.1", "10.0.0.2"]);
    let operation = prop::sample::select(vec!["ALL", "READ", "WRITE", "DESCRIBE"]);
    let permission = prop::sample::select(vec!["ALLOW", "ALLOW", "DENY"]);
    let pattern = prop::sample::select(vec!["LITERAL", "PREFIXED"]);
    let name = prop_oneof!["[ab]{1,4}", Just("*".to_owned()), Just("é".to_owned())];
    (permission, principal, operation, pattern, name, host).prop_map(
        |(permission, principal, operation, pattern, name, host)| {
            let acl = format!("{permission} {principal} {operation} {pattern} {name}");
            Acl { host: Host::new(host), ..topic_acl(&acl) }
        },
    )
}

proptest! {
    #[test]
    fn the_index_decides_like_a_scan(
        acls in prop::collection::vec(any_acl(), 0..12),
        removed in prop::collection::vec(any::<bool>(), 12),
        allow_everyone_if_no_acl_found in any::<bool>(),
        names in prop::collection::vec("[abé]{1,5}|\\*", 8),
    ) {
        let mut authorizer = with_acls(&acls);
        authorizer.allow_everyone_if_no_acl_found = allow_everyone_if_no_acl_found;
        let mut kept = Vec::new();
        for (id, acl) in acls.into_iter().enumerate() {
            if removed[id] {
                prop_assert_eq!(&*authorizer.acls.remove(Uuid(id as u128)).unwrap(), &acl);
            } else {
                kept.push(acl);
            }
        }
        let bob = Principal::user("bob");
        let operations = [Operation::Read, Operation::Write, Operation::Describe];
        for operation in operations {
            for name in &names {
                let verdict =
                    authorizer.authorize(&bob, HOST, operation, ResourceKind::Topic, name);
                prop_assert_eq!(verdict.is_allowed, model(&authorizer, &kept, operation, name));
                let bits =
                    authorizer.authorized_operations(&bob, HOST, ResourceKind::Topic, name);
                prop_assert_eq!(bits & (1 << operation.code()) != 0, verdict.is_allowed);
            }
            // The names of all entries, names that begin with them, and one without an entry.
            let mut candidates = vec!["zzz".to_owned()];
            candidates.extend(kept.iter().map(|acl| acl.name.to_string()));
            let longer = kept.iter().map(|acl| format!("{}zzz", acl.name));
            let longer: Vec<_> = longer.collect();
            candidates.extend(longer);
            candidates.retain(|name| name != "*");
            let any = candidates.iter().any(|name| model(&authorizer, &kept, operation, name));
            let verdict =
                authorizer.authorize_any_resource(&bob, HOST, operation, ResourceKind::Topic);
            prop_assert_eq!(verdict.is_allowed, any, "{:?} {:?}", operation, kept);
        }
    }
}

#[test]
fn an_entry_for_a_group_counts_for_its_members() {
    let entries = [
        "allow Group:dev ALL prefixed a",
        "allow User:bob READ literal b",
        "deny Group:guests READ literal ab",
    ];
    let authorizer =
        Authorizer { super_users: ["Group:admins".parse().unwrap()].into(), ..with(&entries) };
    let readable = |user: &str, groups: &[&str]| {
        let (principal, groups) =
            (Principal::user(user), crate::Groups::named(groups.iter().copied()));
        let who = Identity { principal: &principal, groups: groups.principals() };
        let may_read = |name: &&str| {
            authorizer.authorize(who, HOST, Operation::Read, ResourceKind::Topic, name).is_allowed
        };
        ["a", "ab", "b"].into_iter().filter(may_read).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(readable("bob", &["dev"]), "a ab b");
    assert_eq!(readable("eve", &["guests", "dev"]), "a");
    assert_eq!(readable("dev", &["bob", "*"]), "", "a user is no group of the same name");
    assert_eq!(readable("eve", &["admins", "guests"]), "a ab b");
}
