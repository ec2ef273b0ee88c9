//! `acls explain`: names the rule that decides whether a principal may do something, and the command
//! that changes the result.

use std::net::{IpAddr, Ipv4Addr};

use kalda_client::Admin;
use kalda_model::Uuid;
use kalda_security::{
    Acl, AclFilter, Acls, Authorizer, CLUSTER_NAME, InvalidAcl, Operation, PatternKind, Permission,
    Principal, ResourceKind, Rule,
};

use super::request::RESOURCES;
use super::{connect, every_host, text};
use crate::call::Call;
use crate::connect::block_on;
use crate::failure::{Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, CommandLine, Grammar, Parsed, Show,
};
use crate::output::print_line;
use crate::words;

const GRAMMAR: Grammar = Grammar {
    about: "Names the rule that decides whether a principal may do something, and the command that changes the result.",
    options: &[
        BOOTSTRAP_CONTROLLER,
        BOOTSTRAP_SERVER,
        ("cluster", Arg::None, "Ask about the cluster.", Show::Yes),
        COMMAND_CONFIG,
        ("delegation-token", Arg::Text("token"), "Ask about this delegation token.", Show::Yes),
        ("group", Arg::Text("group"), "Ask about this group.", Show::Yes),
        (
            "host",
            Arg::Text("address"),
            "The address of the client. Without it, ACLs for certain hosts are not considered.",
            Show::Yes,
        ),
        ("operation", Arg::Text("operation"), "REQUIRED: The operation, such as Read.", Show::Yes),
        (
            "principal",
            Arg::Text("principal"),
            "REQUIRED: The principal, such as User:bob.",
            Show::Yes,
        ),
        ("topic", Arg::Text("topic"), "Ask about this topic.", Show::Yes),
        ("transactional-id", Arg::Text("id"), "Ask about this transactional id.", Show::Yes),
        ("user-principal", Arg::Text("principal"), "Ask about this user as a resource.", Show::Yes),
    ],
};

/// What the operator wants to know.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) principal: Principal,
    pub(crate) host: Option<IpAddr>,
    pub(crate) operation: Operation,
    pub(crate) resource: ResourceKind,
    pub(crate) name: String,
}

/// A command that changes the result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Add(Acl),
    Remove(Acl),
}

/// Runs the command.
pub(super) fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["principal", "operation"])?;
    let question = Question::of(&parsed)?;
    let admin = connect(&parsed)?;
    let connection = connection(&parsed)?;
    block_on(question.answer(&admin, |change| of_kafka(change, &connection)))
}

/// The options with which a printed command reaches the same cluster.
pub(crate) fn connection(parsed: &Parsed) -> Outcome<String> {
    let mut connection = String::new();
    for option in ["bootstrap-server", "bootstrap-controller", "command-config"] {
        if let Some(value) = parsed.value(option)? {
            connection.push_str(&format!(" --{option} {}", words::quoted(value)));
        }
    }
    Ok(connection)
}

fn of_kafka(change: &Change, connection: &str) -> String {
    let (action, acl) = match change {
        Change::Add(acl) => ("--add", acl),
        Change::Remove(acl) => ("--remove --force", acl),
    };
    format!("kalda acls{connection} {action} {}", text::options(acl))
}

/// The rules of the cluster, as far as clients can see them.
fn authorizer(acls: &[Acl]) -> Result<Authorizer, InvalidAcl> {
    let mut index = Acls::default();
    for (id, acl) in (1..).map(Uuid).zip(acls) {
        index.insert(id, &acl.to_record(id))?;
    }
    Ok(Authorizer { acls: index, ..Authorizer::default() })
}

impl Question {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        let text = |option| Ok::<_, Failure>(parsed.value(option)?.unwrap_or_default().trim());
        let principal = text("principal")?.parse();
        let principal = principal
            .map_err(|error: kalda_security::InvalidPrincipal| Failure::usage(error.to_string()))?;
        let operation = text("operation")?.parse();
        let operation: Operation = operation
            .map_err(|error: kalda_security::UnknownName| Failure::usage(error.to_string()))?;
        let mut resources = Vec::new();
        for (option, kind) in RESOURCES {
            resources.extend(parsed.value(option)?.map(|name| (kind, name.trim().to_owned())));
        }
        if parsed.has("cluster") {
            resources.push((ResourceKind::Cluster, CLUSTER_NAME.to_owned()));
        }
        let Ok([(resource, name)]) = <[_; 1]>::try_from(resources) else {
            return Err(Failure::usage(
                "Name one resource: --topic, --group, --transactional-id, --delegation-token, --user-principal or --cluster",
            ));
        };
        if !resource.operations().contains(&operation) {
            let names = resource.operations().iter().map(|one| words::operation(*one));
            let names: Vec<String> = names.collect();
            return Err(Failure::usage(format!(
                "ResourceType {resource} only supports operations {}",
                names.join(", ")
            )));
        }
        let host = parsed.value("host")?.map(|host| {
            let invalid = || Failure::usage(format!("--host takes an IP address, not {host}"));
            host.parse().map_err(|_| invalid())
        });
        Ok(Self { principal, host: host.transpose()?, operation, resource, name })
    }

    /// Prints the explanation. `command` makes the command line for a change.
    pub(crate) async fn answer(
        &self,
        admin: &Admin,
        command: impl Fn(&Change) -> String,
    ) -> Outcome {
        let authorizer = authorizer(&admin.describe_acls(&AclFilter::ANY).await?)
            .map_err(|error| Failure::Message(format!("an ACL cannot be read: {error}")))?;
        Ok(print_line(self.explanation(authorizer, command).trim_end())?)
    }

    fn rule<'a>(&self, authorizer: &'a Authorizer) -> Rule<'a> {
        // No client has this address, so only ACLs for every host match.
        let host = self.host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let (operation, resource) = (self.operation, self.resource);
        authorizer.authorize(&self.principal, host, operation, resource, &self.name).rule
    }

    fn explanation(&self, authorizer: Authorizer, command: impl Fn(&Change) -> String) -> String {
        let Self { principal, resource, name, .. } = self;
        let operation = words::operation(self.operation);
        let what = format!("{principal}: {operation} on {resource} {name}");
        let is_allowed =
            matches!(self.rule(&authorizer), Rule::Acl(acl) if acl.permission == Permission::Allow);
        let mut explanation =
            format!("{what} is {}.\n", if is_allowed { "allowed" } else { "denied" });
        explanation.push_str(&match self.rule(&authorizer) {
            Rule::Acl(acl) => {
                format!("The rule that decides: {} of {}\n", text::entry(acl), text::pattern(acl))
            }
            _ => "No ACL allows it.\n".to_owned(),
        });
        if self.host.is_none() && self.depends_on_host(&authorizer) {
            explanation.push_str(
                "Other ACLs are about certain hosts: name the address of the client with --host.\n",
            );
        }
        explanation.push_str(if is_allowed { "To deny it:\n" } else { "To allow it:\n" });
        for change in self.changes(authorizer) {
            explanation.push_str(&format!("  {}\n", command(&change)));
        }
        if !is_allowed {
            explanation.push_str(
                "Principals in super.users of the brokers may do everything, without any ACL.\n",
            );
        }
        explanation
    }

    /// Whether ACLs for single hosts or ranges could decide otherwise.
    fn depends_on_host(&self, authorizer: &Authorizer) -> bool {
        let every_principal = Principal::user("*");
        let mut acls = authorizer.acls.find(&AclFilter::ANY).map(|(_, acl)| acl);
        acls.any(|acl| {
            acl.resource == self.resource
                && acl.matches_name(&self.name)
                && (acl.principal == self.principal || acl.principal == every_principal)
                && acl.host != every_host()
        })
    }

    /// The shortest list of changes after which the result is the opposite.
    fn changes(&self, mut authorizer: Authorizer) -> Vec<Change> {
        let own = |permission| Acl {
            resource: self.resource,
            pattern: PatternKind::Literal,
            name: self.name.as_str().into(),
            principal: self.principal.clone(),
            host: every_host(),
            operation: self.operation,
            permission,
        };
        if let Rule::Acl(acl) = self.rule(&authorizer)
            && acl.permission == Permission::Allow
        {
            // Without an ACL that allows only this, nothing else changes. Others stay, and a DENY is
            // stronger.
            let allowing = acl.clone();
            remove(&mut authorizer.acls, &allowing);
            let is_enough = allowing == own(Permission::Allow)
                && matches!(self.rule(&authorizer), Rule::DefaultDeny);
            let change = if is_enough {
                Change::Remove(allowing)
            } else {
                Change::Add(own(Permission::Deny))
            };
            return vec![change];
        }
        let mut changes = Vec::new();
        while let Rule::Acl(acl) = self.rule(&authorizer)
            && acl.permission == Permission::Deny
        {
            let denying = acl.clone();
            remove(&mut authorizer.acls, &denying);
            changes.push(Change::Remove(denying));
        }
        if self.rule(&authorizer) == Rule::DefaultDeny {
            changes.push(Change::Add(own(Permission::Allow)));
        }
        changes
    }
}

fn remove(acls: &mut Acls, acl: &Acl) {
    let found: Vec<Uuid> = {
        let all = acls.find(&AclFilter::ANY);
        all.filter(|(_, other)| *other == acl).map(|(id, _)| id).collect()
    };
    for id in found {
        acls.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{parse, request::Request};
    use super::*;

    /// Asks whether bob may read the topic `orders`, with the ACLs that these calls add.
    fn ask(added: &[&str], options: &str) -> String {
        let mut acls = Vec::new();
        for line in added {
            let parsed = parse(&super::super::GRAMMAR, &format!("--add {line}"));
            let Ok(Request::Add(more)) = Request::of(&parsed) else { panic!("{line} adds") };
            acls.extend(more);
        }
        let line = format!("--principal User:bob --operation Read --topic orders {options}");
        let question = Question::of(&parse(&GRAMMAR, &line)).unwrap();
        question.explanation(authorizer(&acls).unwrap(), |it| {
            of_kafka(it, " --bootstrap-server b:9092")
        })
    }

    #[test]
    fn without_an_acl_the_one_to_add_is_printed() {
        let explanation = ask(&["--allow-principal User:eve --topic orders"], "");
        assert_eq!(
            explanation,
            "User:bob: Read on TOPIC orders is denied.
No ACL allows it.
To allow it:
  kalda acls --bootstrap-server b:9092 --add --allow-principal User:bob --operation Read --topic orders
Principals in super.users of the brokers may do everything, without any ACL.
"
        );
    }

    #[test]
    fn a_denial_must_be_removed_before_an_acl_can_allow() {
        let deny = "--deny-principal User:* --topic ord --resource-pattern-type prefixed";
        let explanation = ask(&[deny], "");
        assert!(
            explanation.contains("decides: (principal=User:*, host=*, operation=ALL"),
            "{explanation}"
        );
        let (remove, add) = (
            explanation.find("--remove --force --deny-principal 'User:*'"),
            explanation.find("--add"),
        );
        assert!(remove.is_some() && remove < add, "{explanation}");
        let explanation = ask(&[deny, "--allow-principal User:bob --topic *"], "");
        assert!(
            explanation.contains("--remove") && !explanation.contains("--add"),
            "{explanation}"
        );
    }

    #[test]
    fn an_allowed_operation_is_denied_without_touching_others() {
        let explanation = ask(&["--allow-principal User:bob --topic orders --operation Read"], "");
        assert!(
            explanation.contains("is allowed.") && explanation.contains("--remove --force"),
            "{explanation}"
        );
        let explanation = ask(&["--allow-principal User:bob --topic *"], "");
        assert!(
            explanation.contains("--add --deny-principal User:bob --operation Read"),
            "{explanation}"
        );
    }

    #[test]
    fn the_host_can_decide() {
        let allow = "--allow-principal User:bob --allow-host 10.0.0.0/8 --topic orders";
        let explanation = ask(&[allow], "");
        assert!(
            explanation.contains("is denied.") && explanation.contains("with --host"),
            "{explanation}"
        );
        assert!(ask(&[allow], "--host 10.1.2.3").contains("is allowed."));
    }
}
