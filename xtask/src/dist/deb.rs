//! The Debian packages: `kalda` with the service, and `kalda-kafka-names` with links that have the names
//! of Kafka's tools. `dpkg-deb` packs them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::installed::{Installed, set_mode};
use super::kit::{Kit, Libc, at, output, run};

/// The scripts that dpkg runs.
const SCRIPTS: &[&str] = &["postinst", "prerm", "postrm"];

/// Builds the Debian packages.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let source = kit.root.join("packaging/debian");
    let details = Details::new(kit)?;
    let mut packages = Vec::new();
    for (arch, binary) in kit.binaries(Libc::Glibc)? {
        let files = Installed::kalda(kit, &format!("deb-{}", arch.name()), &binary)?;
        files.write_zsh("usr/share/zsh/vendor-completions")?;
        let control = files.folder("DEBIAN")?;
        for name in SCRIPTS {
            files.copy(&source.join(name), &format!("DEBIAN/{name}"), 0o755)?;
        }
        files.copy(&source.join("conffiles"), "DEBIAN/conffiles", 0o644)?;
        let about = (arch.debian_name(), "control", "kalda");
        packages.push(pack(kit, &files, &control, &details, about)?);
    }
    let links = Installed::kafka_names(kit, "deb-names")?;
    let control = links.folder("DEBIAN")?;
    let about = ("all", "control.links", "kalda-kafka-names");
    packages.push(pack(kit, &links, &control, &details, about)?);
    Ok(packages)
}

/// What both packages say about themselves.
struct Details {
    /// With the revision of the package.
    version: String,
    maintainer: String,
    changelog: String,
}

impl Details {
    fn new(kit: &Kit) -> Result<Self, String> {
        let version = format!("{}-1", kit.system_version());
        // Debian's own tools read these variables, too.
        let given = std::env::var("DEBFULLNAME").ok().zip(std::env::var("DEBEMAIL").ok());
        let maintainer = match given {
            Some((name, address)) => format!("{name} <{address}>"),
            None => {
                let mut author = Command::new("git");
                author.args(["log", "-1", "--format=%an <%ae>"]).current_dir(&kit.root);
                output(&mut author)?.trim().to_owned()
            }
        };
        let mut date = Command::new("date");
        date.args(["--utc", "--rfc-email", "--date"]).arg(format!("@{}", kit.commit_time));
        let date = output(date.env("LC_ALL", "C"))?;
        let changelog = format!(
            "kalda ({version}) unstable; urgency=medium\n\n  * Release {}.\n\n -- {maintainer}  {date}",
            kit.version
        );
        Ok(Self { version, maintainer, changelog })
    }
}

fn pack(
    kit: &Kit,
    files: &Installed,
    control: &Path,
    details: &Details,
    (architecture, template, name): (&str, &str, &str),
) -> Result<PathBuf, String> {
    let source = kit.root.join("packaging/debian");
    let documents = format!("usr/share/doc/{name}");
    files.copy(&source.join("copyright"), &format!("{documents}/copyright"), 0o644)?;
    files.write_packed(&format!("{documents}/changelog.Debian.gz"), &details.changelog)?;
    let size = output(Command::new("du").args(["-sk", "--apparent-size"]).arg(&files.root))?;
    let size = size.split_whitespace().next().unwrap_or_default();
    let template = source.join(template);
    let text = fs::read_to_string(&template).map_err(|error| at(&template, &error))?;
    let text = text.replace("{version}", &details.version).replace("{size}", size);
    let text = text.replace("{architecture}", architecture);
    let text = text.replace("{maintainer}", &details.maintainer);
    let path = control.join("control");
    fs::write(&path, text).map_err(|error| at(&path, &error))?;
    set_mode(&path, 0o644)?;
    let sums = "find . -type f -not -path './DEBIAN/*' -printf '%P\\0' | LC_ALL=C sort -z | xargs -0r md5sum";
    let sums = output(Command::new("sh").args(["-c", sums]).current_dir(&files.root))?;
    files.write("DEBIAN/md5sums", &sums)?;
    let package = kit.dist.join(format!("{name}_{}_{architecture}.deb", details.version));
    let mut command = Command::new("dpkg-deb");
    command.args(["--root-owner-group", "-Zxz", "--build"]).arg(&files.root).arg(&package);
    // It prints what it builds.
    command.stdout(std::process::Stdio::null());
    run(command.env("SOURCE_DATE_EPOCH", kit.commit_time.to_string()))?;
    Ok(package)
}
