//! An image as one file: the layout of the Open Container Initiative, with the list that older versions of
//! `docker load` read.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};

use super::super::kit::{Arch, Kit, at, output, run};
use super::layer::Layer;

/// What an image is called and runs.
pub(super) struct Image<'a> {
    pub(super) name: &'a str,
    pub(super) tag: &'a str,
    pub(super) entrypoint: &'a [&'a str],
    pub(super) command: &'a [&'a str],
    /// The working directory.
    pub(super) directory: &'a str,
}

/// A file in the archive, named by its checksum.
struct Blob {
    sha256: String,
    size: usize,
}

impl Blob {
    /// Adds a file to the archive.
    fn add(kit: &Kit, archive: &mut Layer, content: Vec<u8>) -> Result<Self, String> {
        let blob = Self { sha256: sha256(kit, &content)?, size: content.len() };
        archive.file(&blob.path(), content, 0o644);
        Ok(blob)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.sha256)
    }

    fn descriptor(&self, kind: &str) -> Value {
        json!({
            "mediaType": format!("application/vnd.oci.image.{kind}"),
            "digest": format!("sha256:{}", self.sha256),
            "size": self.size,
        })
    }
}

impl Image<'_> {
    /// Writes the archive, and returns its path.
    pub(super) fn write(&self, kit: &Kit, arch: Arch, layer: &Layer) -> Result<PathBuf, String> {
        let time = output(
            Command::new("date")
                .args(["-u", "+%Y-%m-%dT%H:%M:%SZ", "-d"])
                .arg(format!("@{}", kit.commit_time)),
        )?;
        let tar = layer.tar(kit.commit_time)?;
        let unpacked = sha256(kit, &tar)?;
        let mut archive = Layer::default();
        let layer = Blob::add(kit, &mut archive, packed(kit, &tar)?)?;
        let config = Blob::add(
            kit,
            &mut archive,
            self.config(kit, arch, time.trim(), &unpacked).to_string().into(),
        )?;
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": config.descriptor("config.v1+json"),
            "layers": [layer.descriptor("layer.v1.tar+gzip")],
        });
        let manifest = Blob::add(kit, &mut archive, manifest.to_string().into())?;
        let mut listed = manifest.descriptor("manifest.v1+json");
        let full_name = format!("localhost/{}:{}", self.name, self.tag);
        listed["annotations"] = json!({
            "io.containerd.image.name": full_name,
            "org.opencontainers.image.ref.name": full_name,
        });
        let index = json!({ "schemaVersion": 2, "manifests": [listed] });
        archive.file("index.json", index.to_string(), 0o644);
        archive.file("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#, 0o644);
        let of_docker =
            json!([{ "Config": config.path(), "RepoTags": [full_name], "Layers": [layer.path()] }]);
        archive.file("manifest.json", of_docker.to_string(), 0o644);
        let path = kit.dist.join(format!(
            "{}-{}-image-{}.tar",
            self.name,
            kit.version,
            arch.debian_name()
        ));
        fs::write(&path, archive.tar(kit.commit_time)?).map_err(|error| at(&path, &error))?;
        Ok(path)
    }

    fn config(&self, kit: &Kit, arch: Arch, time: &str, layer: &str) -> Value {
        let path = "/usr/bin:/bin:/usr/local/bin:/usr/sbin:/opt/kafka/bin";
        let mut config = json!({
            "User": "1000",
            "Env": [format!("PATH={path}")],
            "Cmd": self.command,
            "WorkingDir": self.directory,
            "ExposedPorts": { "9092/tcp": {} },
            "Volumes": { format!("/{}", super::DATA): {} },
            "StopSignal": "SIGTERM",
            "Labels": {
                "org.opencontainers.image.title": self.name,
                "org.opencontainers.image.version": kit.version,
                "org.opencontainers.image.licenses": "Apache-2.0",
            },
        });
        if !self.entrypoint.is_empty() {
            config["Entrypoint"] = json!(self.entrypoint);
        }
        json!({
            "created": time,
            "architecture": arch.debian_name(),
            "os": "linux",
            "config": config,
            "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{layer}")] },
            "history": [{ "created": time, "created_by": "cargo xtask dist" }],
        })
    }
}

fn packed(kit: &Kit, tar: &[u8]) -> Result<Vec<u8>, String> {
    let path = kit.empty_folder("layer")?.join("layer.tar");
    fs::write(&path, tar).map_err(|error| at(&path, &error))?;
    run(Command::new("gzip").arg("-n").arg(&path))?;
    let packed = path.with_extension("tar.gz");
    fs::read(&packed).map_err(|error| at(&packed, &error))
}

fn sha256(kit: &Kit, content: &[u8]) -> Result<String, String> {
    let path = kit.empty_folder("checksum")?.join("content");
    fs::write(&path, content).map_err(|error| at(&path, &error))?;
    let sum = output(Command::new("sha256sum").arg(&path))?;
    sum.split_whitespace()
        .next()
        .map(str::to_owned)
        .ok_or_else(|| "sha256sum printed nothing".to_owned())
}
