//! The container images, as archives for `podman load` and `docker load`. Built from files alone: no container
//! engine and no other image is needed.
//!
//! `kalda` contains the binary and nothing else. `kalda-kafka` takes the place of `apache/kafka`,
//! `confluentinc/cp-kafka`, `bitnami/kafka` and `redpandadata/redpanda`: it also has a shell, and the paths and
//! commands that programs for those images expect.

mod archive;
mod debian;
mod layer;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use super::kit::{Arch, Kit, Libc, at, output};
use super::materials::Materials;
use archive::Image;
use layer::{Layer, Owner};

/// The volume for the data of both images.
const DATA: &str = "var/lib/kafka/data";

/// Where compose files for other images mount their volumes. A new volume gets the owner and the mode of its
/// directory, and these files name any user.
const VOLUMES: &[&str] = &[
    "bitnami/kafka",
    "bitnami/kafka/data",
    "kafka",
    "kafka/data",
    "tmp/kafka-logs",
    "tmp/kraft-combined-logs",
    "var/lib/redpanda",
    "var/lib/redpanda/data",
];

/// Directories that the user of the image can write to. Test containers create and edit files there.
const WRITABLE: &[&str] = &[
    "etc/confluent/docker",
    "etc/kafka",
    "etc/kafka/docker",
    "etc/kafka/secrets",
    "etc/redpanda",
    "home/appuser",
    "mnt/shared/config",
    "opt/kafka",
    "opt/kafka/config",
    "var/lib/zookeeper",
];

/// Commands of busybox that scripts in such images use.
const COMMANDS: &[&str] = &[
    "awk",
    "base64",
    "basename",
    "cat",
    "chmod",
    "chown",
    "clear",
    "cmp",
    "cp",
    "cut",
    "date",
    "dd",
    "df",
    "diff",
    "dirname",
    "du",
    "echo",
    "egrep",
    "env",
    "expr",
    "false",
    "find",
    "free",
    "getent",
    "grep",
    "gunzip",
    "gzip",
    "head",
    "hostname",
    "id",
    "ip",
    "kill",
    "less",
    "ln",
    "ls",
    "md5sum",
    "mkdir",
    "mktemp",
    "more",
    "mv",
    "netstat",
    "nslookup",
    "ping",
    "pidof",
    "printf",
    "ps",
    "pwd",
    "readlink",
    "realpath",
    "rm",
    "rmdir",
    "sed",
    "seq",
    "sha256sum",
    "sleep",
    "sort",
    "stat",
    "stty",
    "sync",
    "tail",
    "tar",
    "tee",
    "telnet",
    "test",
    "time",
    "timeout",
    "top",
    "touch",
    "tr",
    "true",
    "tty",
    "uname",
    "uniq",
    "unzip",
    "vi",
    "wc",
    "wget",
    "which",
    "whoami",
    "xargs",
    "yes",
];

/// Builds the images for every architecture with a static binary.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    for (arch, binary) in kit.binaries(Libc::Static)? {
        let layer = minimal(kit, &binary)?;
        let command = ["container", "start"];
        files.push(
            Image {
                name: "kalda",
                tag: &kit.version,
                entrypoint: &["kalda"],
                command: &command,
                directory: "/",
            }
            .write(kit, arch, &layer)?,
        );
        let layer = compatible(kit, arch, layer)?;
        let tag = compatible_tag(&kit.version)?;
        let command = ["/etc/kafka/docker/run"];
        files.push(
            Image {
                name: "kalda-kafka",
                tag: &tag,
                entrypoint: &["/entrypoint.sh"],
                command: &command,
                directory: "/home/appuser",
            }
            .write(kit, arch, &layer)?,
        );
    }
    Ok(files)
}

/// The binary, and what it reads besides its configuration.
fn minimal(kit: &Kit, binary: &Path) -> Result<Layer, String> {
    let mut layer = Layer::default();
    let bytes = fs::read(binary).map_err(|error| at(binary, &error))?;
    layer.file("usr/bin/kalda", bytes, 0o755);
    layer.file(
        "etc/passwd",
        "root:x:0:0:root:/:/bin/sh\nappuser:x:1000:0:Kalda:/home/appuser:/bin/sh\n",
        0o644,
    );
    layer.file("etc/group", "root:x:0:\n", 0o644);
    // Without this file, names in `/etc/hosts` are found only if no name server responds.
    layer.file("etc/nsswitch.conf", "hosts: files dns\n", 0o644);
    layer.file("etc/ssl/certs/ca-certificates.crt", debian::authorities(kit)?, 0o644);
    let licence = kit.root.join("LICENSE");
    let licence = fs::read(&licence).map_err(|error| at(&licence, &error))?;
    layer.file("usr/share/doc/kalda/LICENSE", licence, 0o644);
    let of_parts = Materials::read(kit)?.licences();
    layer.file("usr/share/doc/kalda/LICENSES-OF-PARTS.txt", of_parts, 0o644);
    layer.directory("tmp", 0o1777, Owner::Root);
    for path in ["var/lib/kafka", DATA] {
        layer.directory(path, 0o1777, Owner::User);
    }
    Ok(layer)
}

/// The same with a shell, and everything that the other images have at fixed places.
fn compatible(kit: &Kit, arch: Arch, mut layer: Layer) -> Result<Layer, String> {
    debian::add_shells(kit, arch, &mut layer)?;
    for command in COMMANDS {
        layer.link(&format!("usr/bin/{command}"), "/usr/bin/busybox");
    }
    for (path, target) in [
        ("bin", "usr/bin"),
        // The shell of busybox runs its own commands before those of the path.
        ("usr/bin/sh", "bash"),
        ("opt/bitnami/kafka/bin", "/opt/kafka/bin"),
        ("opt/bitnami/kafka/config", "/opt/kafka/config"),
    ] {
        layer.link(path, target);
    }
    for path in WRITABLE {
        layer.directory(path, 0o775, Owner::User);
    }
    for path in VOLUMES {
        layer.directory(path, 0o1777, Owner::User);
    }
    add_tools(kit, &mut layer)?;
    layer.tree(&kit.root.join("packaging/image"))?;
    Ok(layer)
}

/// Adds the names of Kafka's tools, and the files of its tutorials.
fn add_tools(kit: &Kit, layer: &mut Layer) -> Result<(), String> {
    let own = Arch::ALL.into_iter().find(|arch| arch.name() == env::consts::ARCH);
    let binary = own.and_then(|arch| kit.binary(arch, Libc::Static));
    let binary = binary.ok_or("a binary for this machine is needed to list the tools")?;
    let folder = kit.empty_folder("tools")?;
    output(Command::new(binary).args(["links", "--dir"]).arg(folder.join("bin")))?;
    for name in names(&folder.join("bin"))? {
        layer.link(&format!("opt/kafka/bin/{name}"), "/usr/bin/kalda");
        layer.link(&format!("usr/bin/{name}"), "kalda");
    }
    for name in ["server.properties", "producer.properties", "consumer.properties"] {
        let path = folder.join("config").join(name);
        let text = fs::read(&path).map_err(|error| at(&path, &error))?;
        layer.own_file(&format!("opt/kafka/config/{name}"), text, 0o644);
    }
    let path = folder.join("config/kraft/server.properties");
    let text = fs::read_to_string(&path).map_err(|error| at(&path, &error))?;
    let text = text.replace("log.dirs=kalda-data", &format!("log.dirs=/{DATA}"));
    layer.directory("opt/kafka/config/kraft", 0o775, Owner::User);
    layer.own_file("opt/kafka/config/kraft/server.properties", text, 0o644);
    Ok(())
}

fn names(folder: &Path) -> Result<Vec<String>, String> {
    let entries = fs::read_dir(folder).map_err(|error| at(folder, &error))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect::<std::io::Result<_>>().map_err(|error| at(folder, &error))
}

/// The tag of the second image. Programs for Confluent's images compare it with versions of Confluent: 8.4
/// has the features of Kafka 4.4.
fn compatible_tag(version: &str) -> Result<String, String> {
    let release = version.trim_end_matches("-dev");
    let parts: Option<Vec<u32>> = release.split('.').map(|part| part.parse().ok()).collect();
    match parts.as_deref() {
        Some([major, minor, patch]) => Ok(format!("8.4.{}", major * 10_000 + minor * 100 + patch)),
        _ => Err(format!("{version} is not of the form MAJOR.MINOR.PATCH")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_rise_with_the_version() {
        let tag = |version| compatible_tag(version).unwrap();
        assert_eq!(
            [tag("0.1.0"), tag("0.12.3"), tag("1.0.0")],
            ["8.4.100", "8.4.1203", "8.4.10000"]
        );
        assert_eq!(tag("0.3.0-dev"), "8.4.300");
        assert!(compatible_tag("1.0.0-rc1").is_err());
    }
}
