//! What every part of `cargo xtask dist` gets: the version, the finished binaries, the folder for the
//! packages and the time that archives contain.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// An architecture for which binaries are built.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arch {
    X86_64,
    Aarch64,
}

impl Arch {
    pub(super) const ALL: [Self; 2] = [Self::X86_64, Self::Aarch64];

    /// The name that `uname -m`, Rust and RPM use.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    /// The name that Debian, Go and container images use.
    pub(super) fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }
}

/// What a binary needs from the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Libc {
    /// glibc 2.28 or newer: RHEL 8, Ubuntu 20.04, Debian 10 and everything later.
    Glibc,
    /// Nothing, for empty images and Alpine.
    Static,
}

impl Libc {
    pub(super) const ALL: [Self; 2] = [Self::Glibc, Self::Static];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Glibc => "glibc",
            Self::Static => "static",
        }
    }
}

/// What every part gets.
pub(super) struct Kit {
    /// The root of the repository.
    pub(super) root: PathBuf,
    /// The folder for the packages, `dist/`. Contains only what is published, and `work/`.
    pub(super) dist: PathBuf,
    /// The version of the workspace, such as `0.3.0` or `0.3.0-dev`.
    pub(super) version: String,
    /// The time of the commit, in seconds since 1970. Archives contain no other time.
    pub(super) commit_time: u64,
    /// The architecture of `--arch`.
    only_arch: Option<Arch>,
    /// The binary of `--binary`.
    given: Option<PathBuf>,
}

impl Kit {
    pub(super) fn new(
        root: &Path,
        only_arch: Option<Arch>,
        given: Option<PathBuf>,
    ) -> Result<Self, String> {
        let dist = root.join("dist");
        fs::create_dir_all(dist.join("work")).map_err(|error| format!("dist: {error}"))?;
        let commit_time = match env::var("SOURCE_DATE_EPOCH") {
            Ok(time) => time,
            Err(_) => {
                output(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(root))?
            }
        };
        let commit_time = commit_time.trim().parse();
        Ok(Self {
            root: root.to_path_buf(),
            dist,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit_time: commit_time.map_err(|_| "SOURCE_DATE_EPOCH is not a number".to_owned())?,
            only_arch,
            given,
        })
    }

    /// The version for Debian and RPM, which sort a tilde before the release.
    pub(super) fn system_version(&self) -> String {
        self.version.replace('-', "~")
    }

    /// The version as PEP 440 spells it.
    pub(super) fn python_version(&self) -> String {
        self.version.replace("-dev", ".dev0")
    }

    /// Whether binaries for an architecture are compiled now.
    pub(super) fn compiles(&self, arch: Arch) -> bool {
        self.only_arch.is_none_or(|only| only == arch)
    }

    /// Where the binary for an architecture and a C library is, whether it exists or not.
    pub(super) fn binary_path(&self, arch: Arch, libc: Libc) -> PathBuf {
        let folder = format!("{}-{}", arch.name(), libc.name());
        self.dist.join("work/binaries").join(folder).join("kalda")
    }

    /// The finished binary for an architecture and a C library.
    pub(super) fn binary(&self, arch: Arch, libc: Libc) -> Option<PathBuf> {
        if let Some(given) = &self.given {
            return (arch.name() == env::consts::ARCH).then(|| given.clone());
        }
        Some(self.binary_path(arch, libc)).filter(|path| path.exists())
    }

    /// The finished binaries for a C library; at least one.
    pub(super) fn binaries(&self, libc: Libc) -> Result<Vec<(Arch, PathBuf)>, String> {
        let all = Arch::ALL.into_iter();
        let found: Vec<_> = all.filter_map(|arch| Some((arch, self.binary(arch, libc)?))).collect();
        match found.is_empty() {
            true => {
                Err("there is no binary; run `cargo xtask dist --only binary` first".to_owned())
            }
            false => Ok(found),
        }
    }

    /// An empty folder for the files of one part.
    pub(super) fn empty_folder(&self, name: &str) -> Result<PathBuf, String> {
        let folder = self.dist.join("work").join(name);
        if folder.exists() {
            fs::remove_dir_all(&folder).map_err(|error| at(&folder, &error))?;
        }
        fs::create_dir_all(&folder).map_err(|error| at(&folder, &error))?;
        Ok(folder)
    }

    /// Packs one entry of a folder, with its name. The same contents give the same bytes: the files belong to root,
    /// and have the time of the commit.
    pub(super) fn tar_gz_entry(
        &self,
        folder: &Path,
        entry: &str,
        archive: &Path,
    ) -> Result<(), String> {
        let tar = archive.with_extension("tar.part");
        let time = format!("--mtime=@{}", self.commit_time);
        let fixed = ["--sort=name", "--format=gnu", "--owner=0", "--group=0", "--numeric-owner"];
        run(Command::new("tar")
            .args(fixed)
            .arg(time)
            .arg("-cf")
            .arg(&tar)
            .arg("-C")
            .arg(folder)
            .arg(entry))?;
        let packed = fs::File::create(archive).map_err(|error| at(archive, &error))?;
        run(Command::new("gzip").args(["-9", "-n", "-c"]).arg(&tar).stdout(packed))?;
        fs::remove_file(&tar).map_err(|error| at(&tar, &error))
    }

    /// A file with its size, for the terminal.
    pub(super) fn describe(&self, file: &Path) -> Result<String, String> {
        let bytes = fs::metadata(file).map_err(|error| at(file, &error))?.len();
        let path = file.strip_prefix(&self.root).unwrap_or(file);
        Ok(format!("{:>8.1} MB  {}", bytes as f64 / 1e6, path.display()))
    }

    /// Writes `SHA256SUMS` with all packages in `dist/`.
    pub(super) fn write_checksums(&self) -> Result<(), String> {
        const NAME: &str = "SHA256SUMS";
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dist).map_err(|error| at(&self.dist, &error))? {
            let entry = entry.map_err(|error| at(&self.dist, &error))?;
            if entry.path().is_file() && entry.file_name() != NAME {
                names.push(entry.file_name());
            }
        }
        names.sort();
        let path = self.dist.join(NAME);
        let sums = match names.is_empty() {
            true => String::new(),
            false => output(Command::new("sha256sum").args(names).current_dir(&self.dist))?,
        };
        fs::write(&path, sums).map_err(|error| at(&path, &error))
    }
}

/// Runs a command that must succeed.
pub(super) fn run(command: &mut Command) -> Result<(), String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let status = command.status().map_err(|error| format!("{program}: {error}"))?;
    match status.success() {
        true => Ok(()),
        false => Err(format!("{program} ended with {status}")),
    }
}

/// Runs a command that must succeed, and returns what it prints.
pub(super) fn output(command: &mut Command) -> Result<String, String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let done = command.output().map_err(|error| format!("{program}: {error}"))?;
    match done.status.success() {
        true => Ok(String::from_utf8_lossy(&done.stdout).into_owned()),
        false => Err(format!("{program}: {}", String::from_utf8_lossy(&done.stderr).trim())),
    }
}

/// The text of an error with the path that it concerns.
pub(super) fn at(path: &Path, error: &dyn std::fmt::Display) -> String {
    format!("{}: {error}", path.display())
}
