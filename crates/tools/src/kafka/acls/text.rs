//! How ACLs are printed: as Kafka's tool does, and as commands.

use kalda_security::{Acl, PatternKind, Permission};

use super::request::RESOURCES;
use crate::words::{operation, quoted};

/// The resource of an entry.
pub(super) fn pattern(acl: &Acl) -> String {
    let Acl { resource, name, pattern, .. } = acl;
    format!("ResourcePattern(resourceType={resource}, name={name}, patternType={pattern})")
}

/// An entry without its resource.
pub(super) fn entry(acl: &Acl) -> String {
    let Acl { principal, host, operation, permission, .. } = acl;
    let host = host.text();
    format!(
        "(principal={principal}, host={host}, operation={operation}, permissionType={permission})"
    )
}

/// Entries, one a line, without the last line break.
pub(super) fn entries<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> String {
    let lines = acls.into_iter().map(|acl| format!("\t{}", entry(acl)));
    lines.collect::<Vec<_>>().join("\n")
}

/// The entries of each resource, in the order of the first entries.
pub(super) fn by_resource(acls: &[Acl]) -> Vec<Vec<&Acl>> {
    let mut groups: Vec<Vec<&Acl>> = Vec::new();
    for acl in acls {
        let resource = |acl: &Acl| (acl.resource, acl.pattern, acl.name.clone());
        match groups.iter_mut().find(|group| resource(group[0]) == resource(acl)) {
            Some(group) => group.push(acl),
            None => groups.push(vec![acl]),
        }
    }
    groups
}

/// The output of `--list`.
pub(super) fn listed(acls: &[Acl]) -> String {
    let groups = by_resource(acls).into_iter().map(|group| {
        let pattern = pattern(group[0]);
        format!("Current ACLs for resource `{pattern}`:\n{}\n\n", entries(group))
    });
    groups.collect()
}

/// A warning for a name that looks like a pattern and is none.
pub(super) fn misleading_name(acl: &Acl) -> Option<String> {
    let name = &*acl.name;
    let prefix = name.strip_suffix('*')?;
    match (acl.pattern, prefix) {
        (PatternKind::Literal, "") => None,
        (PatternKind::Literal, _) => Some(format!(
            "WARNING: '{name}' is a literal name, so these ACLs are not about other names that start with '{prefix}'. For those, use --resource-pattern-type prefixed with the name '{prefix}'."
        )),
        (PatternKind::Prefixed, _) => Some(format!(
            "WARNING: these ACLs are about names that start with '{name}', including the asterisk. Leave it out of the prefix; for all names, use '*' with --resource-pattern-type literal."
        )),
    }
}

/// The options that add or remove an entry.
pub(super) fn options(acl: &Acl) -> String {
    let kind = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let mut text = format!("--{kind}-principal {}", quoted(&acl.principal.to_string()));
    if acl.host.text() != "*" {
        text.push_str(&format!(" --{kind}-host {}", acl.host.text()));
    }
    text.push_str(&format!(" --operation {}", operation(acl.operation)));
    match RESOURCES.iter().find(|(_, resource)| *resource == acl.resource) {
        Some((option, _)) => text.push_str(&format!(" --{option} {}", quoted(&acl.name))),
        None => text.push_str(" --cluster"),
    }
    if acl.pattern == PatternKind::Prefixed {
        text.push_str(" --resource-pattern-type prefixed");
    }
    text
}

#[cfg(test)]
mod tests {
    use kalda_security::{Host, Principal, ResourceKind};

    use super::*;

    fn acl(pattern: PatternKind, name: &str) -> Acl {
        Acl {
            resource: ResourceKind::Topic,
            pattern,
            name: name.into(),
            principal: Principal::user("CN=a b"),
            host: Host::new("10.0.0.1"),
            operation: kalda_client::admin::Operation::AlterConfigs,
            permission: Permission::Deny,
        }
    }

    #[test]
    fn names_that_look_like_patterns_get_a_warning() {
        use PatternKind::{Literal, Prefixed};
        assert_eq!(misleading_name(&acl(Literal, "*")), None);
        assert_eq!(misleading_name(&acl(Literal, "orders")), None);
        assert_eq!(misleading_name(&acl(Prefixed, "orders.")), None);
        let warning = misleading_name(&acl(Literal, "orders*")).unwrap();
        assert!(warning.contains("prefixed with the name 'orders'"), "{warning}");
        assert!(misleading_name(&acl(Prefixed, "*")).is_some());
    }

    #[test]
    fn an_entry_becomes_the_options_that_name_it() {
        assert_eq!(
            options(&acl(PatternKind::Prefixed, "o'")),
            r"--deny-principal 'User:CN=a b' --deny-host 10.0.0.1 --operation AlterConfigs --topic 'o'\''' --resource-pattern-type prefixed"
        );
    }
}
