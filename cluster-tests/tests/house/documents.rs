//! The links, paths and commands that documents name exist.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{read, root};

#[test]
fn relative_links_resolve_to_files_and_headings() {
    let mut broken = Vec::new();
    let mut checked = 0;
    for document in markdown_files(&root()) {
        let text = read(&document);
        let folder = document.parent().expect("a document lies in a folder");
        for target in links(&text) {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            checked += 1;
            let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let file = if path.is_empty() {
                document.clone()
            } else {
                folder.join(path)
            };
            if !file.exists() {
                broken.push(format!("{}: {target}: there is no such file", document.display()));
            } else if !anchor.is_empty() && !has_anchor(&file, anchor) {
                broken.push(format!(
                    "{}: {target}: there is no such heading",
                    document.display()
                ));
            }
        }
    }
    assert!(checked > 10, "the documents were not found");
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn every_path_that_a_document_names_exists() {
    let root = root();
    let mut broken = Vec::new();
    let mut checked = 0;
    for document in markdown_files(&root) {
        for path in paths(&read(&document)) {
            // Only what begins with a folder of this repository is a path in it.
            let first = path.split('/').next().unwrap_or_default();
            if !root.join(first).is_dir() || first.is_empty() {
                continue;
            }
            checked += 1;
            if !root.join(&path).exists() {
                broken.push(format!("{}: {path}", document.display()));
            }
        }
    }
    assert!(checked > 10, "the documents were not found");
    assert!(
        broken.is_empty(),
        "paths that do not exist:\n{}",
        broken.join("\n")
    );
}

#[test]
fn every_target_of_make_that_a_document_names_exists() {
    let makefile = read(&root().join("Makefile"));
    let targets: BTreeSet<&str> = makefile
        .lines()
        .filter(|line| !line.starts_with([' ', '\t', '#', '.']))
        .filter_map(|line| line.split_once(':'))
        .filter(|(_, rest)| !rest.starts_with('='))
        .map(|(name, _)| name)
        .collect();
    let mut found = 0;
    for document in markdown_files(&root()) {
        let text = read(&document);
        for mention in text.match_indices("make ") {
            let before = text[..mention.0].chars().next_back();
            // A command, not the verb: at the beginning of a line of code, or between backticks.
            if before != Some('`') && !text[..mention.0].ends_with("\n    ") {
                continue;
            }
            let rest = &text[mention.0 + "make ".len()..];
            let line = rest.split(['`', '\n', '#']).next().unwrap_or_default();
            // What stands between quotes is the value of a variable, however many words it has.
            let unquoted = line.split('"').step_by(2).flat_map(str::split_whitespace);
            for target in unquoted.filter(|word| !word.contains('=')) {
                assert!(
                    targets.contains(target),
                    "{}: there is no `make {target}`",
                    document.display()
                );
                found += 1;
            }
        }
    }
    assert!(found > 5, "the documents were not found");
}

#[test]
fn link_targets_are_found_in_text_but_not_in_code() {
    let text = "see [a](one.md) and [b](two.md#x)\n```\n[c](three.md)\n```\n`[d](four.md)`\n\
                ![e](five.png \"title\") [f][g]\n\n[g]: six.md\n    [h](seven.md)\n";
    assert_eq!(links(text), ["one.md", "two.md#x", "five.png", "six.md"]);
}

#[test]
fn headings_become_anchors_as_they_do_where_documents_are_shown() {
    let text = "# A title\n## `server.tls`\n## What? It's *here*: two_words\n```\n# no heading\n```\n\
                ## Twice\n## Twice\n##no heading either\n";
    let expected = [
        "a-title",
        "servertls",
        "what-its-here-two_words",
        "twice",
        "twice-1",
    ];
    assert_eq!(anchors(text), expected);
}

#[test]
fn paths_are_found_between_backticks_and_not_in_blocks_of_code() {
    let text = "in `node/src/main.rs` and `a b/c` and `x`, `api/`, `s3::body`\n```\n`raft/gone.rs`\n```\n";
    assert_eq!(paths(text), ["node/src/main.rs", "api/"]);
}

/// Markdown files that git would commit: no build output, no hidden folders.
fn markdown_files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a readable folder") {
        let path = entry.expect("a folder entry").path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if name.starts_with('.') || name == "target" || name == "demo-data" || name == "node_modules" {
            continue;
        }
        if path.is_dir() {
            found.extend(markdown_files(&path));
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
    found
}

/// The lines of a document outside blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut fenced = false;
    text.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fenced && !fence && !line.starts_with("    ")
    })
}

/// The targets of links outside blocks of code and code spans: inline, images, and definitions.
fn links(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in prose(text) {
        if let Some((_, target)) = line.strip_prefix('[').and_then(|rest| rest.split_once("]: ")) {
            found.push(target.trim().to_owned());
            continue;
        }
        let outside: String = line.split('`').step_by(2).collect::<Vec<_>>().join(" ");
        let mut rest = outside.as_str();
        while let Some(start) = rest.find("](") {
            rest = &rest[start + 2..];
            let Some(end) = rest.find(')') else { break };
            // A title may stand behind the target.
            found.extend(rest[..end].split_whitespace().next().map(str::to_owned));
            rest = &rest[end..];
        }
    }
    found
}

fn has_anchor(file: &Path, anchor: &str) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
        && anchors(&read(file)).iter().any(|known| known == anchor)
}

/// The anchors of a document's headings: lower case, hyphens for spaces, no punctuation, and a number
/// behind those that came before.
fn anchors(text: &str) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    for line in prose(text) {
        let title = line.trim_start_matches('#');
        if title.len() == line.len() || !title.starts_with(' ') {
            continue;
        }
        let anchor: String = title
            .trim()
            .to_lowercase()
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'))
            .map(|c| if c == ' ' { '-' } else { c })
            .collect();
        let before = seen.entry(anchor.clone()).or_default();
        found.push(match *before {
            0 => anchor,
            number => format!("{anchor}-{number}"),
        });
        *before += 1;
    }
    found
}

/// What looks like a path between backticks: words with slashes and nothing else.
fn paths(text: &str) -> Vec<String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '.' | '_' | '-');
    prose(text)
        .flat_map(|line| line.split('`').skip(1).step_by(2))
        .filter(|span| span.contains('/') && span.chars().all(plain))
        .map(str::to_owned)
        .collect()
}

#[test]
fn summary_lists_every_page() {
    let docs = root().join("docs");
    let mut listed = BTreeSet::new();
    for book in [docs.clone(), docs.join("dev")] {
        let summary = book.join("SUMMARY.md");
        let targets = links(&read(&summary));
        listed.extend(targets.iter().map(|target| book.join(target)));
        listed.insert(summary);
    }
    let mut missing = markdown_files(&docs);
    missing.retain(|page| !listed.contains(page));
    assert!(missing.is_empty(), "not in SUMMARY.md: {missing:?}");
}

#[test]
fn pages_named_outside_the_manual_exist() {
    let root = root();
    let pattern = r"docs/[A-Za-z0-9_/-]+\.md(#[a-z0-9_-]+)?";
    let output = std::process::Command::new("git")
        .args(["grep", "--no-index", "--exclude-standard", "--no-color"])
        .args(["-IoE", pattern, "--", ":!*.md"])
        .current_dir(&root)
        .output()
        .expect("git is installed");
    assert!(output.status.success(), "git grep failed: {output:?}");
    let mentions = String::from_utf8(output.stdout).unwrap();
    let mut broken = Vec::new();
    for mention in mentions.lines() {
        let (_, target) = mention.rsplit_once(':').unwrap();
        let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
        let page = root.join(path);
        let resolves = page.is_file() && (anchor.is_empty() || has_anchor(&page, anchor));
        if !resolves {
            broken.push(mention);
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}
