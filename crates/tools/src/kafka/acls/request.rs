//! Reads the options of `kafka-acls`: the action, the resources and the entries. The error texts are
//! Kafka's.

use std::fmt;

use kalda_security::{
    Acl, AclFilter, CLUSTER_NAME, Host, Operation, PatternFilter, PatternKind, Permission,
    Principal, ResourceKind,
};

use super::every_host;
use crate::options::Parsed;

/// What the tool shall do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Request {
    /// List the ACLs of these resources, or all without a resource; only of these principals, if
    /// there are any.
    List { resources: Vec<Resource>, principals: Vec<String> },
    /// Add entries.
    Add(Vec<Acl>),
    /// Remove entries of resources, or all of a resource without an entry. The resource of an entry
    /// is the one beside it.
    Remove(Vec<(Resource, Vec<Acl>)>),
}

/// The resources that the tool lists or removes ACLs of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Resource {
    kind: ResourceKind,
    name: String,
    pattern: PatternFilter,
}

impl Resource {
    pub(super) fn filter(&self) -> AclFilter {
        AclFilter {
            resource: Some(self.kind),
            name: Some(self.name.clone()),
            pattern: self.pattern,
            ..AclFilter::ANY
        }
    }
}

/// Kafka's text.
impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, pattern } = self;
        let pattern = match pattern {
            PatternFilter::Any => "ANY",
            PatternFilter::Match => "MATCH",
            PatternFilter::Exactly(pattern) => pattern.name(),
        };
        write!(f, "ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})")
    }
}

/// The options that name resources.
pub(super) const RESOURCES: [(&str, ResourceKind); 5] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("transactional-id", ResourceKind::TransactionalId),
    ("delegation-token", ResourceKind::DelegationToken),
    ("user-principal", ResourceKind::User),
];

impl Request {
    pub(super) fn of(parsed: &Parsed) -> Result<Self, String> {
        check_combinations(parsed)?;
        let pattern = pattern(parsed)?;
        let resources = resources(parsed, pattern);
        if parsed.has("list") {
            let principals: Vec<String> =
                parsed.values("principal").map(|text| text.trim().to_owned()).collect();
            principals.iter().try_for_each(|text| principal(text).map(drop))?;
            return Ok(Self::List { resources, principals });
        }
        if let (true, PatternFilter::Any | PatternFilter::Match) = (parsed.has("add"), pattern) {
            let name = if pattern == PatternFilter::Any { "ANY" } else { "MATCH" };
            return Err(format!(
                "A '--resource-pattern-type' value of '{name}' is not valid when adding acls."
            ));
        }
        if resources.is_empty() {
            return Err("You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>".to_owned());
        }
        let entries = entries(parsed, resources)?;
        if parsed.has("remove") {
            return Ok(Self::Remove(entries));
        }
        if entries.iter().any(|(_, acls)| acls.is_empty()) {
            return Err("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.".to_owned());
        }
        Ok(Self::Add(entries.into_iter().flat_map(|(_, acls)| acls).collect()))
    }
}

fn check_combinations(parsed: &Parsed) -> Result<(), String> {
    let has = |name: &str| parsed.has(name);
    if ["list", "add", "remove"].into_iter().filter(|action| has(action)).count() != 1 {
        return Err("Command must include exactly one action: --list, --add, --remove. ".to_owned());
    }
    let inferred: &[&str] = &["operation", "deny-principal", "deny-host"];
    let of_entries: &[&str] =
        &["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"];
    for (used, others) in [("list", of_entries), ("producer", inferred), ("consumer", inferred)] {
        let other = others.iter().find(|other| has(used) && has(other));
        if let Some(other) = other {
            return Err(format!("Option \"[{used}]\" can't be used with option \"[{other}]\""));
        }
    }
    let is_cluster_consumer = !has("producer") && (has("cluster") || has("transactional-id"));
    let wrong = [
        (
            has("principal") && !has("list"),
            "The --principal option is only available if --list is set",
        ),
        (has("producer") && !has("topic"), "With --producer you must specify a --topic"),
        (
            has("idempotent") && !has("producer"),
            "The --idempotent option is only available if --producer is set",
        ),
        (
            has("consumer") && (!has("topic") || !has("group") || is_cluster_consumer),
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.",
        ),
    ];
    let wrong = wrong.into_iter().find(|(is_wrong, _)| *is_wrong);
    wrong.map_or(Ok(()), |(_, text)| Err(text.to_owned()))
}

fn pattern(parsed: &Parsed) -> Result<PatternFilter, String> {
    let text = parsed.values("resource-pattern-type").last().unwrap_or("literal");
    match text.to_ascii_uppercase().as_str() {
        "LITERAL" => Ok(PatternFilter::Exactly(PatternKind::Literal)),
        "PREFIXED" => Ok(PatternFilter::Exactly(PatternKind::Prefixed)),
        "ANY" => Ok(PatternFilter::Any),
        "MATCH" => Ok(PatternFilter::Match),
        _ => Err(format!(
            "Cannot parse argument '{text}' of option resource-pattern-type: it is literal, prefixed, any or match"
        )),
    }
}

fn resources(parsed: &Parsed, pattern: PatternFilter) -> Vec<Resource> {
    let mut resources = Vec::new();
    for (option, kind) in RESOURCES {
        for name in parsed.values(option) {
            let resource = Resource { kind, name: name.trim().to_owned(), pattern };
            if !resources.contains(&resource) {
                resources.push(resource);
            }
        }
    }
    let literal = PatternFilter::Exactly(PatternKind::Literal);
    if pattern == literal && (parsed.has("cluster") || parsed.has("idempotent")) {
        let name = CLUSTER_NAME.to_owned();
        resources.push(Resource { kind: ResourceKind::Cluster, name, pattern });
    }
    resources
}

/// The entries for each resource, from the options or the roles.
fn entries(parsed: &Parsed, resources: Vec<Resource>) -> Result<Vec<(Resource, Vec<Acl>)>, String> {
    let has_role = parsed.has("producer") || parsed.has("consumer");
    let given = given_operations(parsed);
    let mut entries = Vec::new();
    for resource in resources {
        let operations = if has_role {
            let operations = role_operations(parsed, resource.kind);
            if operations.is_empty() {
                continue;
            }
            operations
        } else {
            given.clone().map_err(|()| unsupported(resource.kind))?
        };
        let supported = resource.kind.operations();
        if operations.iter().any(|one| *one != Operation::All && !supported.contains(one)) {
            return Err(unsupported(resource.kind));
        }
        let acls = acls(parsed, &resource, &operations)?;
        entries.push((resource, acls));
    }
    Ok(entries)
}

fn given_operations(parsed: &Parsed) -> Result<Vec<Operation>, ()> {
    if !parsed.has("operation") {
        return Ok(vec![Operation::All]);
    }
    parsed.values("operation").map(|name| name.trim().parse().map_err(drop)).collect()
}

/// What a producer, a consumer or both need on a kind of resource.
fn role_operations(parsed: &Parsed, kind: ResourceKind) -> Vec<Operation> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    let of_producer: &[Operation] = match kind {
        ResourceKind::Topic => &[Write, Describe, Create],
        ResourceKind::TransactionalId => &[Write, Describe],
        ResourceKind::Cluster if parsed.has("idempotent") => &[IdempotentWrite],
        _ => &[],
    };
    let of_consumer: &[Operation] = match kind {
        ResourceKind::Topic => &[Read, Describe],
        ResourceKind::Group => &[Read],
        _ => &[],
    };
    let mut operations = Vec::new();
    for (role, needed) in [("producer", of_producer), ("consumer", of_consumer)] {
        let needed = needed.iter().filter(|_| parsed.has(role));
        for operation in needed {
            if !operations.contains(operation) {
                operations.push(*operation);
            }
        }
    }
    operations
}

fn unsupported(kind: ResourceKind) -> String {
    let names = kind.operations().iter().map(|operation| operation.name());
    let names: Vec<&str> = names.chain(["ALL"]).collect();
    format!("ResourceType {kind} only supports operations [{}]", names.join(", "))
}

/// One entry for each principal, host and operation.
fn acls(
    parsed: &Parsed,
    resource: &Resource,
    operations: &[Operation],
) -> Result<Vec<Acl>, String> {
    let PatternFilter::Exactly(pattern) = resource.pattern else {
        // The filter has the pattern. It is not in the entries.
        let literal = PatternFilter::Exactly(PatternKind::Literal);
        return acls(parsed, &Resource { pattern: literal, ..resource.clone() }, operations);
    };
    let mut acls = Vec::new();
    for (permission, principals, hosts) in [
        (Permission::Allow, "allow-principal", "allow-host"),
        (Permission::Deny, "deny-principal", "deny-host"),
    ] {
        let mut hosts: Vec<Host> =
            parsed.values(hosts).map(|host| Host::new(host.trim())).collect();
        if hosts.is_empty() {
            hosts.push(every_host());
        }
        for text in parsed.values(principals) {
            let principal = principal(text)?;
            for host in &hosts {
                acls.extend(operations.iter().map(|operation| Acl {
                    resource: resource.kind,
                    pattern,
                    name: resource.name.as_str().into(),
                    principal: principal.clone(),
                    host: host.clone(),
                    operation: *operation,
                    permission,
                }));
            }
        }
    }
    Ok(acls)
}

fn principal(text: &str) -> Result<Principal, String> {
    text.trim().parse().map_err(|error: kalda_security::InvalidPrincipal| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::acls::{GRAMMAR, parse, text};

    fn request(line: &str) -> Result<Request, String> {
        Request::of(&parse(&GRAMMAR, line))
    }

    fn added(line: &str) -> String {
        let Ok(Request::Add(acls)) = request(line) else { panic!("{line} adds") };
        text::listed(&acls)
    }

    #[test]
    fn a_consumer_reads_topics_and_its_group() {
        let text = added("--add --consumer --topic t --group g --allow-principal User:bob");
        assert_eq!(
            text,
            "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)`:
\t(principal=User:bob, host=*, operation=READ, permissionType=ALLOW)
\t(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)

Current ACLs for resource `ResourcePattern(resourceType=GROUP, name=g, patternType=LITERAL)`:
\t(principal=User:bob, host=*, operation=READ, permissionType=ALLOW)

"
        );
    }

    #[test]
    fn a_producer_uses_its_transactional_ids() {
        let line = "--add --producer --idempotent --topic t --transactional-id x --group g --allow-principal User:bob";
        let text = added(line);
        for part in ["TOPIC, name=t", "TRANSACTIONAL_ID, name=x", "CLUSTER, name=kafka-cluster"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("GROUP") && text.contains("operation=IDEMPOTENT_WRITE"), "{text}");
    }

    #[test]
    fn every_principal_gets_every_operation_from_every_host() {
        let line = "--add --topic t --resource-pattern-type prefixed --operation Read --operation describe_configs --allow-principal User:a --allow-principal User:b --deny-principal User:c --deny-host 10.0.0.1 --deny-host 10.0.0.0/8";
        let text = added(line);
        assert_eq!(text.matches("permissionType=ALLOW").count(), 4);
        assert_eq!(text.matches("permissionType=DENY").count(), 4);
        assert!(text.contains("patternType=PREFIXED") && text.contains("host=10.0.0.0/8"));
    }

    #[test]
    fn resources_without_entries_are_removed_completely() {
        let Ok(Request::Remove(entries)) =
            request("--remove --topic t --resource-pattern-type match")
        else {
            panic!("it removes")
        };
        let [(resource, acls)] = &*entries else { panic!("one resource") };
        assert!(acls.is_empty() && resource.to_string().ends_with("patternType=MATCH)"));
    }

    #[test]
    fn invalid_calls_have_kafkas_texts() {
        for (line, expected) in [
            ("--add --list", "Command must include exactly one action"),
            ("--add --topic t", "You must specify one of: --allow-principal"),
            ("--add --allow-principal User:a", "You must provide at least one resource"),
            ("--add --allow-principal a --topic t", "expected a string in format principalType"),
            (
                "--add --allow-principal User:a --topic t --operation ClusterAction",
                "ResourceType TOPIC only supports operations [READ, ",
            ),
            ("--add --allow-principal User:a --topic t --operation x", "only supports operations"),
            ("--add --topic t --resource-pattern-type match", "'MATCH' is not valid when adding"),
            ("--add --topic t --resource-pattern-type x", "Cannot parse argument 'x'"),
            ("--add --producer --group g", "With --producer you must specify a --topic"),
            ("--add --consumer --topic t", "With --consumer you must specify a --topic and"),
            ("--add --topic t --idempotent", "The --idempotent option is only available"),
            ("--add --topic t --principal User:a", "The --principal option is only available"),
            ("--list --producer", "Option \"[list]\" can't be used with option \"[producer]\""),
            ("--add --producer --operation Read", "can't be used with option \"[operation]\""),
        ] {
            let error = request(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
