//! Turns the undo commands in the history of changes into an operation, for front ends without a shell.

use kalda_extensions::state::change::Command;
use kalda_security::{Acl, CLUSTER_NAME, Host, PatternKind, Permission, ResourceKind};

use crate::access::{AddAcls, DeleteAcls, DeleteUser, Entry};
use crate::positions::Target;
use crate::seek::{Move, Seek};
use crate::settings::{Alter, Owner};
use crate::undelete::Undelete;
use crate::{Named, Operation, topics, users};

/// A command as [`kalda_extensions::state::change::command`] has written it.
struct Words<'a> {
    /// The noun, the verb and the operands.
    plain: Vec<&'a str>,
    options: Vec<(&'a str, &'a str)>,
}

impl Operation {
    /// The operation that does what these commands of one change do. `None` if only a command can, as for a password.
    #[must_use]
    pub fn of_undo(commands: &[Command]) -> Option<Self> {
        let all = Vec::from_iter(commands.iter().map(|command| Words::of(command)));
        let words = all.first()?;
        Some(match words.plain[..] {
            ["group", "seek", group] => {
                let mut seek = Seek::new(group, Vec::new(), Target::Latest);
                seek.creates = words.value("new").is_some();
                seek.moves = all.iter().map(Words::as_move).collect::<Option<_>>()?;
                seek.into()
            }
            _ if all.len() > 1 => return None,
            ["topic", "delete", name] => topics::Delete { topics: vec![words.topic(name)] }.into(),
            ["topic", "undelete", name] => {
                Undelete { topic: words.topic(name), ..Undelete::default() }.into()
            }
            ["topic", "alter", name] => words.alter(Owner::Topic(words.topic(name))),
            ["group", "alter", name] => words.alter(Owner::Group(name.to_owned())),
            ["broker", "alter", ref id @ ..] => words.alter(Owner::Broker(id.concat())),
            ["user", "delete", name] => {
                DeleteUser { name: name.to_owned(), is_password_only: true }.into()
            }
            ["acl", verb, user, ref operations @ ..] => {
                let is_denial = verb == "deny" || words.value("denied").is_some();
                let permission = if is_denial { Permission::Deny } else { Permission::Allow };
                let acls = operations
                    .iter()
                    .map(|operation| words.acl(user, operation, permission))
                    .collect::<Option<_>>()?;
                if verb == "delete" {
                    DeleteAcls { acls }.into()
                } else {
                    AddAcls { acls, ..AddAcls::default() }.into()
                }
            }
            _ => return None,
        })
    }
}

impl<'a> Words<'a> {
    fn of(command: &'a [String]) -> Self {
        let (mut words, mut rest) =
            (Self { plain: Vec::new(), options: Vec::new() }, command.iter().map(String::as_str));
        for word in rest.by_ref().take_while(|word| *word != "--") {
            match word.strip_prefix("--") {
                Some(option) => words.options.push(option.split_once('=').unwrap_or((option, ""))),
                None => words.plain.push(word),
            }
        }
        words.plain.extend(rest);
        words
    }

    fn value(&self, option: &str) -> Option<&'a str> {
        self.options.iter().find(|(name, _)| *name == option).map(|(_, value)| *value)
    }

    fn topic(&self, name: &str) -> Named {
        Named { name: name.to_owned(), id: self.value("id").map(str::to_owned) }
    }

    fn as_move(&self) -> Option<Move> {
        let (name, index) = self.value("topic")?.split_once(':')?;
        Some(Move {
            topic: self.topic(name),
            partition: index.parse().ok()?,
            current: None,
            new: self.value("to")?.parse().ok()?,
            end: 0,
        })
    }

    fn alter(&self, owner: Owner) -> Operation {
        let change = |(option, text): &(&str, &str)| match *option {
            "config" => {
                text.split_once('=').map(|(name, value)| (name.to_owned(), Some(value.to_owned())))
            }
            "unset" => Some(((*text).to_owned(), None)),
            _ => None,
        };
        Alter::typed(owner, self.options.iter().filter_map(change).collect()).into()
    }

    fn acl(&self, user: &str, operation: &str, permission: Permission) -> Option<Entry> {
        let kinds = [
            ("topic", ResourceKind::Topic),
            ("group", ResourceKind::Group),
            ("transactional-id", ResourceKind::TransactionalId),
        ];
        let named = kinds.into_iter().find_map(|(option, kind)| Some((kind, self.value(option)?)));
        let (resource, name) = named.unwrap_or((ResourceKind::Cluster, CLUSTER_NAME));
        Some(Entry::from(&Acl {
            resource,
            pattern: if self.value("prefixed").is_some() {
                PatternKind::Prefixed
            } else {
                PatternKind::Literal
            },
            name: name.into(),
            principal: users::principal(user),
            host: Host::new(self.value("host").unwrap_or("*")),
            operation: operation.parse().ok()?,
            permission,
        }))
    }
}
