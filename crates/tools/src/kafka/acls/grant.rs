//! `acls grant`: adds all ACLs that a user needs for a role on the topics with a prefix, including
//! those for groups and transactional ids.

use kalda_operations::users::Role;
use kalda_security::Acl;

use super::{add, connect, text};
use crate::call::Call;
use crate::connect::block_on;
use crate::failure::{Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, CommandLine, Grammar, Parsed, Show,
};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "Adds all ACLs that a user needs for a role on the topics with a prefix.",
    options: &[
        BOOTSTRAP_CONTROLLER,
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("dry-run", Arg::None, "Print the ACLs and add none.", Show::Yes),
        (
            "group",
            Arg::Text("group"),
            "The group of a reader. (default: all groups with the prefix)",
            Show::Yes,
        ),
        (
            "prefix",
            Arg::Text("prefix"),
            "REQUIRED, except for cluster-admin and viewer: The beginning of the names of topics, groups and transactional ids; * is every name.",
            Show::Yes,
        ),
        (
            "role",
            Arg::Text("role"),
            "REQUIRED: viewer (see all but records), reader (consume), writer (produce, also in transactions, and create topics), admin (everything on these names) or cluster-admin (also users, ACLs and brokers).",
            Show::Yes,
        ),
        ("user", Arg::Text("name"), "REQUIRED: The user, such as bob.", Show::Yes),
    ],
};

/// Runs the command.
pub(super) fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["user", "role"])?;
    let acls = acls(&parsed)?;
    if parsed.has("dry-run") {
        for group in text::by_resource(&acls) {
            let (pattern, entries) = (text::pattern(group[0]), text::entries(group));
            print_line(&format!("Would add ACLs for resource `{pattern}`:\n{entries}\n"))?;
        }
        return Ok(());
    }
    let admin = connect(&parsed)?;
    block_on(add(&admin, &acls))
}

fn acls(parsed: &Parsed) -> Outcome<Vec<Acl>> {
    let text = |option| Ok::<_, Failure>(parsed.value(option)?.map(str::trim));
    let role: Role = text("role")?.unwrap_or_default().parse().map_err(Failure::usage)?;
    if role != Role::ClusterAdmin {
        GRAMMAR.require(parsed, &["prefix"])?;
    }
    let user = text("user")?.unwrap_or_default();
    role.acls(user, text("prefix")?, text("group")?).map_err(Failure::usage)
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;

    fn granted(line: &str) -> Vec<String> {
        let acls = acls(&parse(&GRAMMAR, &format!("--user bob {line}"))).unwrap();
        acls.iter().map(text::options).collect()
    }

    #[test]
    fn a_reader_may_use_its_groups() {
        let prefixed = "--resource-pattern-type prefixed";
        let reader = granted("--role reader --prefix orders.");
        let bob = "--allow-principal User:bob --operation";
        assert!(reader.contains(&format!("{bob} Read --topic orders. {prefixed}")), "{reader:?}");
        assert!(reader.contains(&format!("{bob} Read --group orders. {prefixed}")), "{reader:?}");
        assert_eq!(granted("--role reader --prefix orders.*"), reader);
        let reader = granted("--role reader --prefix orders. --group billing");
        assert!(reader.contains(&format!("{bob} Read --group billing")), "{reader:?}");
    }

    #[test]
    fn a_writer_may_use_transactions() {
        let writer = granted("--role writer --prefix *");
        let bob = "--allow-principal User:bob --operation";
        assert!(writer.contains(&format!("{bob} Write --topic '*'")), "{writer:?}");
        assert!(writer.contains(&format!("{bob} Write --transactional-id '*'")), "{writer:?}");
        assert_eq!(granted("--role admin --prefix a").len(), 3);
    }
}
