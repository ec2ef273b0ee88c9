//! The order of the folders in the server, which are the parts of its `Broker`. Each may use only the
//! parts before it.

use crate::workspace::Source;

const ROOT: &str = "crates/server/src/";

/// The folders, lowest first.
const ROOMS: &[&str] =
    &["config", "node", "cluster", "replicas", "coordinators", "requests", "services", "start"];

/// Returns complaints about paths that point up. Tests may use everything.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    sources.iter().flat_map(of_source).collect()
}

fn of_source(source: &Source) -> Vec<String> {
    let Some(path) = source.path.strip_prefix(ROOT).filter(|path| path.ends_with(".rs")) else {
        return Vec::new();
    };
    let Some((room, rest)) = path.split_once('/') else { return Vec::new() };
    let Some(floor) = ROOMS.iter().position(|known| *known == room) else {
        return vec![format!("{}: `{room}` is not listed in xtask/src/tidy/rooms.rs", source.path)];
    };
    if rest.contains("tests/") || rest.ends_with("tests.rs") {
        return Vec::new();
    }
    let code = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut complaints = Vec::new();
    for (number, line) in code.lines().enumerate() {
        for used in line.split("crate::").skip(1) {
            let name = used.split(|c: char| !c.is_alphanumeric() && c != '_').next();
            let used = ROOMS.iter().position(|room| Some(*room) == name);
            if used.is_some_and(|used| used > floor) {
                let name = name.unwrap_or_default();
                complaints.push(format!(
                    "{}:{}: `{room}` may not use `{name}`, which is above it",
                    source.path,
                    number + 1
                ));
            }
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(path: &str, text: &str) -> usize {
        check(&[Source { path: format!("{ROOT}{path}"), text: text.to_owned() }]).len()
    }

    #[test]
    fn a_room_may_use_only_those_below_it() {
        assert_eq!(complaints("cluster/quorum/mod.rs", "use crate::node::Node;"), 0);
        assert_eq!(complaints("cluster/quorum/mod.rs", "use crate::requests::gate;"), 1);
        assert_eq!(complaints("requests/gate.rs", "crate::start::run(crate::node::stop())"), 1);
        assert_eq!(complaints("attic/mod.rs", ""), 1);
        let in_test = "#[cfg(test)]\nmod tests {\n    use crate::start::Server;";
        assert_eq!(complaints("node/mod.rs", in_test), 0);
        assert_eq!(complaints("node/tests.rs", "use crate::start::Server;"), 0);
    }
}
