//! The Helm chart, with the version of the release.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::kit::{Kit, at, run};

/// Packs the chart.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let work = kit.empty_folder("chart")?;
    run(Command::new("cp").arg("-rL").arg(kit.root.join("packaging/helm/kalda")).arg(&work))?;
    let description = work.join("kalda/Chart.yaml");
    let text = fs::read_to_string(&description).map_err(|error| at(&description, &error))?;
    let text = text.replace("0.0.0", &kit.version);
    fs::write(&description, text).map_err(|error| at(&description, &error))?;
    // The npm package already has the name that Helm would choose.
    let archive = kit.dist.join(format!("kalda-chart-{}.tgz", kit.version));
    kit.tar_gz_entry(&work, "kalda", &archive)?;
    Ok(vec![archive])
}
