//! Takes the undo commands out of the history that would fail, or that might act on something else by now.

use kalda_extensions::state::change::{Change, Command, Entry};
use kalda_metadata::Image;

/// `later` are the entries after this change.
pub(super) fn review(change: &mut Change, later: &[Entry], image: &Image) {
    for command in &mut change.undo {
        // Kalda 0.2 has stored a command that also deletes the ACLs from before the user.
        if command.starts_with(&["user".into(), "delete".into()])
            && !command.iter().any(|word| word == "--password-only")
        {
            command.insert(2, "--password-only".to_owned());
        }
    }
    if let Some(why) = change.undo.iter().find_map(|command| obstacle(command, later, image)) {
        change.text += &format!(" (no undo: {why})");
        change.undo.clear();
    }
}

fn obstacle(command: &Command, later: &[Entry], image: &Image) -> Option<String> {
    let value = |option| command.iter().find_map(|word| word.strip_prefix(option));
    let name = match (command.first()?.as_str(), command.get(1)?.as_str()) {
        ("topic", "undelete") => {
            let id = value("--id=")?.parse().ok()?;
            let why = if image.topics.by_id(id).is_some() {
                "the topic is back"
            } else {
                "the topic is no longer kept"
            };
            return (!image.is_kept(id)).then(|| why.to_owned());
        }
        // The command itself refuses another topic.
        _ if value("--id=").is_some() => return None,
        ("topic", _) if command.iter().any(|word| word == "--") => command.last()?,
        ("topic", _) => command.get(2)?,
        ("group", "seek") => value("--topic=")?.split(':').next()?,
        _ => return None,
    };
    let has_ended = later.iter().any(|entry| entry.change.ends_topic(name));
    has_ended.then(|| format!("the entry has no topic id, and {name} was deleted or shrunk since"))
}

#[cfg(test)]
mod tests {
    use kalda_extensions::state::change::{Author, Kind};

    use super::*;

    fn reviewed(undo: &str, later: &str) -> Vec<String> {
        let mut change =
            Change::new(Kind::Topics, "", vec![undo.split(' ').map(str::to_owned).collect()]);
        let later = Entry {
            author: Author::new("", String::new(), 0),
            change: Change::new(Kind::Topics, later, Vec::new()),
        };
        review(&mut change, &[later], &Image::default());
        change.undo.iter().map(|command| command.join(" ")).collect()
    }

    #[test]
    fn an_entry_without_an_id_has_no_undo_when_its_name_is_ambiguous() {
        for undo in
            ["topic delete t", "topic alter --unset=a -- t", "group seek g --topic=t:0 --to=5"]
        {
            assert_eq!(reviewed(undo, "deleted the topic other: partitions=1"), [undo]);
            assert_eq!(reviewed(undo, "changed the partitions of t: 2 -> 10"), [undo]);
            assert!(reviewed(undo, "deleted the topic t: partitions=1").is_empty());
            assert!(reviewed(undo, "changed the partitions of t: 10 -> 2").is_empty());
        }
    }

    #[test]
    fn the_undo_of_a_new_user_keeps_older_acls() {
        assert_eq!(reviewed("user delete bob", ""), ["user delete --password-only bob"]);
    }
}
