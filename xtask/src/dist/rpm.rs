//! The RPM packages, with the same files as the Debian packages. `rpmbuild` packs them.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::installed::Installed;
use super::kit::{Kit, Libc, at, run};

/// Builds the RPM packages.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let mut packages = Vec::new();
    for (arch, binary) in kit.binaries(Libc::Glibc)? {
        let files = Installed::kalda(kit, &format!("rpm-{}", arch.name()), &binary)?;
        files.write_zsh("usr/share/zsh/site-functions")?;
        files.copy(&kit.root.join("LICENSE"), "usr/share/licenses/kalda/LICENSE", 0o644)?;
        files.folder("var/lib/kalda")?;
        let links = Installed::kafka_names(kit, "rpm-names")?;
        let work = kit.empty_folder("rpmbuild")?;
        let mut command = Command::new("rpmbuild");
        command.args(["-bb", "--quiet", "--target", arch.name()]);
        for (name, value) in [
            ("_topdir", work.display().to_string()),
            ("kalda_version", kit.system_version()),
            ("kalda_files", files.root.display().to_string()),
            ("kalda_links", links.root.display().to_string()),
            // The packages must not contain where and when they were built.
            ("_buildhost", "kalda".to_owned()),
            ("use_source_date_epoch_as_buildtime", "1".to_owned()),
            ("clamp_mtime_to_source_date_epoch", "1".to_owned()),
            ("_binary_payload", "w6.xzdio".to_owned()),
        ] {
            command.arg("--define").arg(format!("{name} {value}"));
        }
        command.arg(kit.root.join("packaging/rpm/kalda.spec"));
        command.env("SOURCE_DATE_EPOCH", kit.commit_time.to_string());
        run(command.stdout(Stdio::null()))?;
        for folder in [arch.name(), "noarch"] {
            let folder = work.join("RPMS").join(folder);
            for entry in fs::read_dir(&folder).map_err(|error| at(&folder, &error))? {
                let built = entry.map_err(|error| at(&folder, &error))?;
                let package = kit.dist.join(built.file_name());
                fs::copy(built.path(), &package).map_err(|error| at(&package, &error))?;
                if !packages.contains(&package) {
                    packages.push(package);
                }
            }
        }
    }
    packages.sort();
    Ok(packages)
}
