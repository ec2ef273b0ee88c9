//! Installations with one problem each.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

/// The server reads these files in production.
fn log_dirs(text: &[u8]) -> Result<Vec<PathBuf>, String> {
    let properties = kalda_client::Properties::from_bytes(text);
    if properties.get("log.retention.hours") == Some("soon") {
        return Err("log.retention.hours: not a number".to_owned());
    }
    let dirs = properties.get("log.dirs").unwrap_or("/tmp/kafka-logs");
    Ok(dirs.split(',').map(PathBuf::from).collect())
}

/// An installation in a directory. Its user is the one of this test, so that it may have files.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new(unit: &str, settings: &str) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        let own = fs::metadata(machine.0.path()).unwrap();
        let (user, group) = (own.uid(), own.gid());
        machine.write(
            "etc/passwd",
            &format!("root:x:0:0::/:/bin/sh\nkalda:x:{user}:{group}::/:/bin/sh\n"),
        );
        machine.write("usr/bin/kalda", "");
        machine.write("usr/lib/systemd/system/kalda.service", unit);
        machine.write("etc/kalda/server.properties", settings);
        machine
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn problems(&self) -> Vec<String> {
        check(self.0.path(), log_dirs).unwrap().into_iter().map(|it| it.problem).collect()
    }

    fn assert_problem(&self, words: &str) {
        let problems = self.problems();
        assert!(problems.len() == 1 && problems[0].contains(words), "{problems:?}");
    }
}

const UNIT: &str = include_str!("../../../../../../packaging/systemd/kalda.service");
const SETTINGS: &str = include_str!("../../../../../../packaging/systemd/server.properties");

#[test]
fn the_packaged_service_has_no_problem() {
    assert!(check(tempfile::tempdir().unwrap().path(), log_dirs).is_none());
    let machine = Machine::new(UNIT, SETTINGS);
    assert_eq!(machine.problems(), [""; 0]);
    fs::create_dir_all(machine.0.path().join("var/lib/kalda")).unwrap();
    assert_eq!(machine.problems(), [""; 0]);
}

#[test]
fn directories_that_systemd_protects_are_found() {
    let machine = Machine::new(UNIT, "log.dirs=/data/one");
    fs::create_dir_all(machine.0.path().join("data/one")).unwrap();
    machine.assert_problem("does not let the service write to /data/one");
    let drop_in = "[Service]\nReadWritePaths=/data\nLimitNOFILE=1024\n";
    machine.write("etc/systemd/system/kalda.service.d/override.conf", drop_in);
    machine.assert_problem("only 1024 files");
}

#[test]
fn a_missing_program_user_or_file_is_found() {
    let machine = Machine::new(UNIT, SETTINGS);
    fs::remove_file(machine.0.path().join("usr/bin/kalda")).unwrap();
    machine.assert_problem("/usr/bin/kalda, which does not exist");
    let machine = Machine::new(&UNIT.replace("User=kalda", "User=absent"), SETTINGS);
    machine.assert_problem("absent");
    let machine = Machine::new(UNIT, "log.retention.hours=soon");
    machine.assert_problem("log.retention.hours");
    fs::remove_file(machine.0.path().join("etc/kalda/server.properties")).unwrap();
    machine.assert_problem("needs /etc/kalda/server.properties");
}

#[test]
fn rights_are_read_from_the_mode() {
    let root = tempfile::tempdir().unwrap();
    let own = fs::metadata(root.path()).unwrap();
    let file = root.path().join("a");
    fs::write(&file, "").unwrap();
    let passwd = format!("kalda:x:{}:{}::/:/bin/sh\n", own.uid() + 1, own.gid() + 1);
    let group = format!("own:x:{}:other,kalda\n", own.gid());
    fs::create_dir(root.path().join("etc")).unwrap();
    fs::write(root.path().join("etc/passwd"), passwd).unwrap();
    fs::set_permissions(root.path(), fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    let may = || {
        User::find(root.path(), "kalda").unwrap().may(Access::Read, root.path(), Path::new("/a"))
    };
    assert!(!may());
    fs::write(root.path().join("etc/group"), group).unwrap();
    assert!(may());
}
