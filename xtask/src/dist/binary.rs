//! The binaries for each architecture, as archives with their licences and a bill of materials.
//!
//! The same commit and compiler give the same bytes: paths of the machine and times do not get into the binaries.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use super::kit::{Arch, Kit, Libc, at, output, run};
use super::materials::Materials;

/// The oldest glibc that the binaries run with.
const GLIBC_MIN: &str = "2.28";

/// Builds the binaries for which this machine has Rust's standard library.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    for arch in Arch::ALL.into_iter().filter(|arch| kit.compiles(*arch)) {
        match has_library(arch)? {
            true => compile(kit, arch)?,
            false => println!(
                "left out: {}; `rustup target add {}` makes it possible",
                arch.name(),
                triple(arch)
            ),
        }
    }
    let materials = Materials::read(kit)?;
    for (arch, libc) in Arch::ALL.into_iter().flat_map(|arch| Libc::ALL.map(|libc| (arch, libc))) {
        if let Some(binary) = kit.binary(arch, libc) {
            check(&binary, libc)?;
            files.push(pack(kit, arch, libc, &binary, &materials)?);
        }
    }
    let path = kit.dist.join(format!("kalda-{}.cdx.json", kit.version));
    fs::write(&path, materials.cyclone_dx(kit)?).map_err(|error| at(&path, &error))?;
    files.push(path);
    Ok(files)
}

fn triple(arch: Arch) -> String {
    format!("{}-unknown-linux-gnu", arch.name())
}

fn has_library(arch: Arch) -> Result<bool, String> {
    let folder = output(Command::new("rustc").args([
        "--print",
        "target-libdir",
        "--target",
        &triple(arch),
    ]))?;
    Ok(Path::new(folder.trim()).exists())
}

/// Compiles the binary once and links it for each C library.
fn compile(kit: &Kit, arch: Arch) -> Result<(), String> {
    let folder = kit.dist.join("work/target");
    let triple = triple(arch);
    let [glibc, full] = Libc::ALL.map(|libc| kit.binary_path(arch, libc));
    for path in [&glibc, &full] {
        let folder = path.parent().unwrap_or(&kit.dist);
        fs::create_dir_all(folder).map_err(|error| at(folder, &error))?;
    }
    let flags = flags(kit)?;
    let c_flags = flags.iter().filter_map(|flag| flag.strip_prefix("--remap-path-prefix="));
    let c_flags: Vec<_> = c_flags.map(|map| format!("-ffile-prefix-map={map}")).collect();
    let linker = format!("CARGO_TARGET_{}_LINKER", triple.replace('-', "_").to_uppercase());
    let cc = match arch.name() == env::consts::ARCH {
        true => "cc".to_owned(),
        false => format!("{}-linux-gnu-gcc", arch.name()),
    };
    let mut cargo = Command::new("cargo");
    cargo
        .args(["build", "--locked", "--package", "kalda", "--profile", "dist", "--target", &triple])
        .arg("--target-dir")
        .arg(&folder)
        .current_dir(&kit.root)
        .env(linker, kit.root.join("packaging/twice-cc"))
        .env("KALDA_CC", cc)
        .env("KALDA_STATIC", full)
        .env("KALDA_ZIG_TARGET", format!("{}-linux-gnu.{GLIBC_MIN}", arch.name()))
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"))
        .env("CFLAGS", c_flags.join(" "))
        .env("SOURCE_DATE_EPOCH", kit.commit_time.to_string())
        .env("CARGO_INCREMENTAL", "0");
    run(&mut cargo)
        .map_err(|error| format!("{error}; it needs `pip install cargo-zigbuild ziglang`"))?;
    let built = folder.join(triple).join("dist/kalda");
    fs::copy(&built, &glibc).map(drop).map_err(|error| at(&built, &error))
}

/// Options for the compiler. Most replace the paths of this machine.
fn flags(kit: &Kit) -> Result<Vec<String>, String> {
    let home = env::var("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|_| env::var("HOME").map(|home| Path::new(&home).join(".cargo")));
    let sources = home.map_err(|_| "HOME is not set".to_owned())?.join("registry/src");
    let mut flags = vec![
        format!("--remap-path-prefix={}=.", kit.root.display()),
        // A static binary would otherwise read random numbers from `/dev`, which an empty directory lacks.
        "--cfg=getrandom_backend=\"linux_getrandom\"".to_owned(),
        // Functions that can unwind keep their tables.
        "-Cforce-unwind-tables=no".to_owned(),
    ];
    // Each registry has a folder, whose name depends on its address.
    for entry in fs::read_dir(&sources).map_err(|error| at(&sources, &error))? {
        let folder = entry.map_err(|error| at(&sources, &error))?.path();
        flags.push(format!("--remap-path-prefix={}=registry", folder.display()));
    }
    Ok(flags)
}

/// Prints the size of the binary, and checks which C library it needs.
fn check(binary: &Path, libc: Libc) -> Result<(), String> {
    let size = fs::metadata(binary).map_err(|error| at(binary, &error))?.len();
    println!("{} has {:.1} MB", binary.display(), size as f64 / 1e6);
    let wanted = output(Command::new("objdump").arg("-p").arg(binary))?;
    match libc {
        Libc::Glibc => match newest_glibc(&wanted) {
            Some(version) if version > parsed(GLIBC_MIN) => {
                Err(format!("{} needs glibc {version:?}, newer than {GLIBC_MIN}", binary.display()))
            }
            _ => Ok(()),
        },
        Libc::Static if wanted.contains("NEEDED") => {
            Err(format!("{} is not static", binary.display()))
        }
        Libc::Static => Ok(()),
    }
}

/// The newest `GLIBC_…` in the output of `objdump -p`.
fn newest_glibc(wanted: &str) -> Option<Vec<u32>> {
    wanted.split_whitespace().filter_map(|word| word.strip_prefix("GLIBC_")).map(parsed).max()
}

fn parsed(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

/// Packs a binary with its licences.
fn pack(
    kit: &Kit,
    arch: Arch,
    libc: Libc,
    binary: &Path,
    materials: &Materials,
) -> Result<PathBuf, String> {
    let name = match libc {
        Libc::Glibc => format!("kalda-{}-linux-{}", kit.version, arch.name()),
        Libc::Static => format!("kalda-{}-linux-{}-static", kit.version, arch.name()),
    };
    let folder = kit.empty_folder("archive")?;
    let content = folder.join(&name);
    let copy = || {
        fs::create_dir(&content)?;
        fs::copy(binary, content.join("kalda"))?;
        fs::copy(kit.root.join("LICENSE"), content.join("LICENSE"))?;
        fs::write(content.join("LICENSES-OF-PARTS.txt"), materials.licences())
    };
    copy().map_err(|error| at(&content, &error))?;
    let archive = kit.dist.join(format!("{name}.tar.gz"));
    // With an entry `.`, tar would change the owner and the mode of the directory in which a user unpacks it.
    kit.tar_gz_entry(&folder, &name, &archive)?;
    Ok(archive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_of_glibc_counts() {
        let wanted = "  required from libc.so.6:\n 0x09691a75 0x00 04 GLIBC_2.2.5\n 0x0 0x00 03 GLIBC_2.28\n 0x0 0x00 02 GLIBC_2.9";
        assert_eq!(newest_glibc(wanted), Some(vec![2, 28]));
        assert!(parsed("2.4") < parsed(GLIBC_MIN) && parsed("2.34") > parsed(GLIBC_MIN));
    }
}
