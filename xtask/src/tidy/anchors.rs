//! A link to a part of a document must name a heading that the document has.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{prose, targets};
use crate::workspace::Source;

/// Returns complaints about the links of all documents.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let pages = || sources.iter().filter(|source| source.path.ends_with(".md"));
    let known: BTreeMap<&str, BTreeSet<String>> =
        pages().map(|page| (page.path.as_str(), anchors(&page.text))).collect();
    let mut complaints = Vec::new();
    for page in pages() {
        for (file, anchor) in targets(&page.text).filter_map(|target| target.split_once('#')) {
            let path = resolve(&page.path, file);
            // `paths` reports a file that is missing.
            if known.get(path.as_str()).is_some_and(|anchors| !anchors.contains(anchor)) {
                complaints.push(format!("{}: {path} has no heading for #{anchor}", page.path));
            }
        }
    }
    complaints
}

/// The path from the root of a file that a page links to. An empty link means the page itself.
fn resolve(page: &str, link: &str) -> String {
    if link.is_empty() {
        return page.to_owned();
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// The anchors that GitHub gives to the headings of a page. A repeated heading gets a number.
/// <https://docs.github.com/en/get-started/writing-on-github/getting-started-with-writing-and-formatting-on-github/basic-writing-and-formatting-syntax#section-links>
fn anchors(text: &str) -> BTreeSet<String> {
    let headings = prose(text)
        .filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '));
    let mut anchors = BTreeSet::new();
    for heading in headings {
        let mut name = heading.trim().to_lowercase().replace(' ', "-");
        name.retain(|char| char.is_alphanumeric() || matches!(char, '-' | '_'));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(links: &str) -> Vec<String> {
        let source = |path: &str, text: String| Source { path: path.to_owned(), text };
        let target = "# Top\n## What `--keep` leaves, and why\n## Limits\n### Limits\n\
                      ```sh\n# Comment\n```\n";
        check(&[
            source("README.md", target.to_owned()),
            source("docs/a.md", format!("# Own\n{links}\n")),
        ])
    }

    #[test]
    fn links_to_headings_are_accepted() {
        let links = "[a](#own) [b](./a.md#own) [c](../README.md#what---keep-leaves-and-why) \
                     [d](../README.md#limits-1) [e](x.rs#L4) [f](https://x.example/a.md#b)";
        assert_eq!(complaints(links), Vec::<String>::new());
    }

    #[test]
    fn links_to_missing_headings_are_errors() {
        for link in ["#top", "../README.md#own", "../README.md#limits-2", "../README.md#comment"] {
            assert_eq!(complaints(&format!("[a]({link})")).len(), 1, "{link}");
        }
    }
}
