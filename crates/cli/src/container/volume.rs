//! The directory for the data in a container. Compose files mount their volume where the image that they were written
//! for has its data. It changes nothing on the disk.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use kalda_env::FsDisk;
use rustix::fs::Access;

/// The volume of Kalda's images, of `apache/kafka` and of `confluentinc/cp-kafka`.
const OWN: &str = "/var/lib/kafka/data";
/// Kalda's directory in a volume at `/var/lib/kafka`. The engine puts an anonymous volume on top of [`OWN`].
const BESIDE_OWN: &str = "/var/lib/kafka/kalda-data";
/// That of <https://github.com/bitnami/containers/tree/main/bitnami/kafka>.
pub(super) const BITNAMI: &str = "/bitnami/kafka/data";

/// The directories of other images, each with the highest mount point that is meant for it.
const OTHERS: [(&str, &str); 6] = [
    (BITNAMI, "/bitnami"),
    ("/var/lib/redpanda/data", "/var/lib/redpanda"),
    // `apache/kafka` without and with variables, and `confluentinc/confluent-local`.
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
    // `debezium/kafka`.
    ("/kafka/data", "/kafka/data"),
    // <https://github.com/wurstmeister/kafka-docker> appends the name of the host, which a new container does not keep.
    ("/kafka/kafka-logs", "/kafka"),
];

const METADATA_LOG: &str = "__cluster_metadata-0";
/// Mount points below these are no volumes.
const OF_SYSTEM: [&str; 3] = ["/dev", "/proc", "/sys"];
/// How many entries of a volume are searched for data.
const ENTRIES_MAX: usize = 1000;

/// The file system of a container.
pub(super) struct Volumes {
    root: PathBuf,
    mounts: Vec<Mount>,
}

struct Mount {
    point: PathBuf,
    is_writable: bool,
    /// Whether the engine has made it for this container alone.
    is_anonymous: bool,
}

/// Directories that the settings suggest.
#[derive(Default)]
pub(super) struct Hints<'a> {
    /// One that a setting names, but which has not always counted.
    pub(super) named: Option<&'a str>,
    /// The one for a container without any volume.
    pub(super) usual: Option<&'a str>,
}

impl Volumes {
    /// Those of this process.
    pub(super) fn find() -> Self {
        Self::new(Path::new("/"), &fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
    }

    /// `table` has the format of <https://man7.org/linux/man-pages/man5/proc_pid_mountinfo.5.html>.
    fn new(root: &Path, table: &str) -> Self {
        let is_id = |name: &str| name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit());
        let mounts = table.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(3);
            let (source, point, options) = (fields.next()?, fields.next()?, fields.next()?);
            Some(Mount {
                point: point.replace("\\040", " ").into(),
                is_writable: options.starts_with("rw"),
                is_anonymous: source.split('/').any(is_id),
            })
        });
        let is_volume = |it: &Mount| {
            it.point.parent().is_some() && !OF_SYSTEM.iter().any(|top| it.point.starts_with(top))
        };
        Self { root: root.to_owned(), mounts: mounts.filter(is_volume).collect() }
    }

    /// The value for `log.dirs`: the directory with data, or else the one in a volume.
    pub(super) fn choose(
        &self,
        hints: &Hints,
        warnings: &mut Vec<String>,
    ) -> Result<String, String> {
        let mounted = self.mounted(hints);
        let all = hints.named.into_iter().chain(known());
        let mut used: Vec<&str> = all.filter(|dir| self.has_data(dir)).collect();
        used.sort_by_key(|dir| (*dir != OWN, *dir));
        used.dedup();
        let chosen = match used[..] {
            [] => {
                if let Some(found) = self.find_data() {
                    return Err(found);
                }
                let is_there =
                    |dir: &&str| self.inside(dir).is_dir() && self.mount_of(OWN).is_none();
                mounted.or(hints.usual.filter(is_there)).unwrap_or(OWN)
            }
            [only] => only,
            // Earlier images wrote there whatever was mounted.
            [OWN, other, ..] if self.has_partitions(OWN) => {
                warnings.push(format!(
                    "{other} has the data of another cluster than {OWN}, which this node uses: set KAFKA_LOG_DIRS to the right one"
                ));
                return Ok(OWN.to_owned());
            }
            [first, second, ..] => {
                return Err(format!(
                    "both {first} and {second} have the data of a node: set KAFKA_LOG_DIRS to the right one"
                ));
            }
        };
        if let Some(volume) = mounted.filter(|dir| *dir != chosen && !self.is_kept(chosen)) {
            return Err(format!(
                "the data is in {chosen}, not in the mounted volume, and would be lost with this container: copy it to {volume} and set KAFKA_LOG_DIRS={volume}, or set KAFKA_LOG_DIRS={chosen} to leave it there"
            ));
        }
        self.check_owner(chosen)?;
        Ok(chosen.to_owned())
    }

    /// Checks the directories of a `log.dirs` that the operator has set.
    pub(super) fn check(&self, dirs: &[PathBuf], warnings: &mut Vec<String>) -> Result<(), String> {
        let Some(first) = dirs.first().filter(|_| !dirs.iter().any(|dir| self.has_data(dir)))
        else {
            return Ok(());
        };
        let shown = first.display();
        let other = known().find(|dir| self.has_data(dir) && self.mount_of(dir).is_some());
        let volume = self.mounted(&Hints::default()).or(Some(OWN).filter(|dir| self.is_kept(dir)));
        match (other, self.mount_of(first).is_some()) {
            (Some(other), false) => {
                return Err(format!(
                    "log.dirs is {shown}, which is empty and in no volume, but {other} has the data of a node: set KAFKA_LOG_DIRS={other}, or remove that volume"
                ));
            }
            (Some(other), true) => warnings.push(format!(
                "the node starts empty in {shown}, as log.dirs says, although {other} has the data of a node"
            )),
            (None, false) if let Some(volume) = volume => {
                return Err(format!(
                    "log.dirs is {shown}, which is in no volume, so the data would be lost with this container: set KAFKA_LOG_DIRS={volume}, or remove the unused volume"
                ));
            }
            (None, _) => {}
        }
        Ok(())
    }

    /// The directory in a volume that was mounted for data, unless that is [`OWN`].
    fn mounted<'a>(&self, hints: &Hints<'a>) -> Option<&'a str> {
        let named = hints.named.map(|dir| (dir, "/"));
        let is_covered = self.mount_of(OWN).is_some_and(|mount| mount.is_anonymous);
        let beside = is_covered.then_some((BESIDE_OWN, "/var/lib/kafka"));
        let is_mounted = |(dir, top): &(&str, &str)| {
            self.mount_of(dir)
                .is_some_and(|mount| mount.is_writable && mount.point.starts_with(top))
        };
        named.into_iter().chain(OTHERS).chain(beside).find(is_mounted).map(|(dir, _)| dir)
    }

    /// The refusal for data in a place that the node would not use.
    fn find_data(&self) -> Option<String> {
        let of_images = known().chain(["/bitnami/kafka", "/kafka"]).map(Path::new);
        let mounts = self.mounts.iter().map(|mount| &*mount.point);
        for top in of_images.chain(mounts.filter(|point| *point != Path::new("/tmp"))) {
            let entries = fs::read_dir(self.inside(top)).into_iter().flatten().flatten();
            let below = entries.take(ENTRIES_MAX).map(|entry| top.join(entry.file_name()));
            for dir in std::iter::once(top.to_owned()).chain(below) {
                let shown = dir.display();
                if self.has_data(&dir) {
                    return Some(format!(
                        "{shown} has the data of a node, and this node would start empty beside it: set KAFKA_LOG_DIRS={shown}, or to another directory for a new cluster"
                    ));
                }
                if self.inside(&dir).join("redpanda/controller").is_dir() {
                    return Some(format!(
                        "{shown} has the data of Redpanda, which Kalda cannot read: start with another volume, and copy the topics from the running Redpanda with `kalda mirror`"
                    ));
                }
            }
        }
        None
    }

    /// Each image has another user.
    fn check_owner(&self, dir: &str) -> Result<(), String> {
        let log = self.inside(dir).join(METADATA_LOG);
        let Ok(file) = fs::metadata(&log) else { return Ok(()) };
        match rustix::fs::access(&log, Access::WRITE_OK) {
            Err(rustix::io::Errno::ACCESS) => Err(format!(
                "{dir} has the data of a node, but user {0} cannot write there: run the container as its owner, with `--user {1}` or `user: \"{1}\"`",
                rustix::process::geteuid().as_raw(),
                file.uid()
            )),
            _ => Ok(()),
        }
    }

    /// Whether the directory is in a volume that outlasts the container.
    fn is_kept(&self, dir: &str) -> bool {
        self.mount_of(dir).is_some_and(|mount| !mount.is_anonymous)
    }

    fn mount_of(&self, dir: impl AsRef<Path>) -> Option<&Mount> {
        let above = self.mounts.iter().filter(|mount| dir.as_ref().starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.as_os_str().len())
    }

    fn has_data(&self, dir: impl AsRef<Path>) -> bool {
        let path = self.inside(dir);
        path.join("meta.properties").exists() || path.join(METADATA_LOG).exists()
    }

    fn has_partitions(&self, dir: &str) -> bool {
        kalda_storage::inspect(&FsDisk, &self.inside(dir)).is_ok_and(|found| found.partitions > 0)
    }

    fn inside(&self, dir: impl AsRef<Path>) -> PathBuf {
        match dir.as_ref().strip_prefix("/") {
            Ok(relative) => self.root.join(relative),
            Err(_) => dir.as_ref().to_owned(),
        }
    }
}

fn known<'a>() -> impl Iterator<Item = &'a str> {
    [OWN, BESIDE_OWN].into_iter().chain(OTHERS.map(|(dir, _)| dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN_META: &str = "var/lib/kafka/data/meta.properties";
    const BITNAMI_META: &str = "bitnami/kafka/data/meta.properties";

    /// A container with these named volumes and files, and the anonymous volume of the image.
    fn container(points: &[&str], files: &[&str]) -> (tempfile::TempDir, Volumes) {
        let home = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| home.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "version=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\nnode.id=1").unwrap();
        }
        let mut table = format!("1 0 0:1 / / rw\n2 1 8:1 /v/{}/_data {OWN} rw\n", "a".repeat(64));
        table.extend(points.iter().map(|point| format!("3 1 8:1 /v/named/_data {point} rw\n")));
        let volumes = Volumes::new(home.path(), &table);
        (home, volumes)
    }

    /// The directory with the warnings, or the refusal.
    fn choice(points: &[&str], files: &[&str]) -> Result<(String, String), String> {
        let mut warnings = Vec::new();
        let dir = container(points, files).1.choose(&Hints::default(), &mut warnings)?;
        Ok((dir, warnings.concat()))
    }

    #[test]
    fn new_data_lands_in_the_mounted_volume() {
        for (point, dir) in [
            ("/bitnami", BITNAMI),
            ("/bitnami/kafka", BITNAMI),
            (BITNAMI, BITNAMI),
            ("/var/lib/redpanda/data", "/var/lib/redpanda/data"),
            ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
            ("/kafka", "/kafka/kafka-logs"),
            ("/var/lib/kafka", BESIDE_OWN),
            (OWN, OWN),
            ("/tmp", OWN),
            ("/bitnami/kafka/config", OWN),
        ] {
            assert_eq!(choice(&[point], &[]), Ok((dir.to_owned(), String::new())), "{point}");
        }
        let hints = Hints { named: Some("/data/kafka"), usual: Some(BITNAMI) };
        let choose = |points| container(points, &[]).1.choose(&hints, &mut Vec::new()).unwrap();
        assert_eq!([choose(&["/data"]), choose(&[])], ["/data/kafka", OWN]);
    }

    #[test]
    fn existing_data_is_found() {
        assert_eq!(choice(&["/bitnami"], &[BITNAMI_META]).unwrap().0, BITNAMI);
        let refusal = choice(&["/bitnami"], &[OWN_META]).unwrap_err();
        assert!(refusal.contains(&format!("copy it to {BITNAMI}")), "{refusal}");
        let written = [OWN_META, "var/lib/kafka/data/t-0/log", BITNAMI_META];
        let (dir, warning) = choice(&["/bitnami"], &written).unwrap();
        assert!(dir == OWN && warning.starts_with(BITNAMI), "{warning}");
    }

    #[test]
    fn no_node_starts_empty_beside_data() {
        for (point, files, part) in [
            ("/bitnami", &[OWN_META, BITNAMI_META][..], "both"),
            ("/kafka", &["kafka/kafka-logs-1f/meta.properties"], "=/kafka/kafka-logs-1f"),
            ("/data", &["data/meta.properties"], "KAFKA_LOG_DIRS=/data,"),
            (OWN, &["var/lib/kafka/data/data/meta.properties"], "=/var/lib/kafka/data/data"),
            ("/var/lib/redpanda", &["var/lib/redpanda/data/redpanda/controller/0"], "Redpanda"),
        ] {
            let error = choice(&[point], files).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_directory_of_the_operator_outside_of_the_volume_is_refused() {
        let (dirs, mut warnings) = ([PathBuf::from("/tmp/logs")], Vec::new());
        container(&[], &[]).1.check(&dirs, &mut warnings).unwrap();
        assert!(warnings.is_empty());
        let refusal = container(&[OWN], &[]).1.check(&dirs, &mut warnings).unwrap_err();
        assert!(refusal.contains(&format!("KAFKA_LOG_DIRS={OWN},")), "{refusal}");
        let (_home, volumes) = container(&[OWN], &[OWN_META]);
        assert!(volumes.check(&dirs, &mut warnings).is_err());
    }
}
