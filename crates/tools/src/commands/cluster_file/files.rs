//! Finds and reads the files that a command names.

use std::path::Path;

use super::document::{Node, parse};
use super::problems::Problems;
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::text_file;

/// Links between directories can form a circle.
const DEPTH_MAX: usize = 16;

/// The documents of these files, and of the YAML and JSON files in these directories.
pub(super) fn load<'a>(paths: impl IntoIterator<Item = &'a str>) -> Outcome<Vec<Node>> {
    let (mut all, mut problems) = (Vec::new(), Problems::default());
    for path in paths {
        for file in files(path)? {
            let text = text_file::read(if file == "-" { "/dev/stdin" } else { &file });
            all.extend(
                problems.note(text.and_then(|text| parse(&file, &text))).into_iter().flatten(),
            );
        }
    }
    problems.end().map(|()| all)
}

fn files(path: &str) -> Outcome<Vec<String>> {
    if path == "-" || !Path::new(path).is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = Vec::new();
    add_files(Path::new(path), 0, &mut found)?;
    found.sort();
    match found.is_empty() {
        true => Err(Failure::Message(format!(
            "The directory {path} has no file that ends with .yaml, .yml or .json."
        ))),
        false => Ok(found),
    }
}

/// Includes subdirectories, because `--delete` would remove what their files describe.
fn add_files(directory: &Path, depth: usize, found: &mut Vec<String>) -> Outcome {
    let failed = |error| unreadable(&directory.display().to_string(), &error);
    if depth > DEPTH_MAX {
        return Err(Failure::Message(format!("{} is nested too deeply.", directory.display())));
    }
    for entry in directory.read_dir().map_err(failed)? {
        let (name, path) = entry.map(|it| (it.file_name(), it.path())).map_err(failed)?;
        let name = name.to_string_lossy().to_lowercase();
        // Such as `.git`, and `..data` in a volume of Kubernetes.
        if name.starts_with('.') {
            continue;
        }
        if path.is_dir() {
            add_files(&path, depth + 1, found)?;
        } else if [".yaml", ".yml", ".json"].iter().any(|end| name.ends_with(end)) {
            found.push(path.display().to_string());
        }
    }
    Ok(())
}
