//! No product crate has a cycle between its top-level modules, and `node/admin` keeps its layers.
//!
//! Paths are read from the text, which relies on rustfmt's layout. Tests are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{metadata, read, root};

type Graph = BTreeMap<String, BTreeSet<String>>;

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
}

/// The names below `parent`, such as `crate::`, that a module refers to. A child of `parent` has depth 1.
fn root_names(source: &str, parent: &str, depth: usize) -> BTreeSet<String> {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let code: String = product
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect();
    let mut names = BTreeSet::new();
    for prefix in [parent.to_owned(), "super::".repeat(depth)] {
        for rest in code.split(&prefix).skip(1) {
            let paths = match rest.strip_prefix('{') {
                Some(group) => group.split(';').next().unwrap().split(',').collect(),
                None => vec![rest],
            };
            names.extend(
                paths
                    .into_iter()
                    .filter_map(|path| words(path).next())
                    .map(str::to_owned),
            );
        }
    }
    names
}

fn is_exempt(path: &Path) -> bool {
    let name = path.file_stem().unwrap().to_str().unwrap();
    name.ends_with("tests") || ["lib", "main", "testing"].contains(&name)
}

fn root_names_below(path: &Path, parent: &str, depth: usize) -> BTreeSet<String> {
    if is_exempt(path) {
        BTreeSet::new()
    } else if path.is_dir() {
        path.read_dir()
            .unwrap()
            .flat_map(|entry| root_names_below(&entry.unwrap().path(), parent, depth + 1))
            .collect()
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        root_names(&read(path), parent, depth - usize::from(path.ends_with("mod.rs")))
    } else {
        BTreeSet::new()
    }
}

fn imports(source: &Path) -> Graph {
    let root = read(&source.join("lib.rs"));
    let mut reexported_from = BTreeMap::new();
    for statement in ["\nuse ", "\npub use ", "\npub(crate) use "]
        .into_iter()
        .flat_map(|start| root.split(start).skip(1))
    {
        let mut names =
            words(statement.split(';').next().unwrap()).filter(|word| !["crate", "self"].contains(word));
        let module = names.next().unwrap();
        reexported_from.extend(
            names
                .filter(|name| !root.contains(&format!("mod {name};")))
                .map(|name| (name, module)),
        );
    }
    let mut graph = Graph::new();
    for entry in source.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        for name in root_names_below(&path, "crate::", 1) {
            let target = reexported_from.get(name.as_str()).copied().unwrap_or(&name);
            if target != module {
                graph
                    .entry(module.to_owned())
                    .or_default()
                    .insert(target.to_owned());
            }
        }
    }
    graph
}

/// What remains once modules without imports or without importers are removed, repeatedly.
fn cycles(mut graph: Graph) -> Graph {
    loop {
        let before = graph.clone();
        graph.retain(|module, targets| {
            targets.retain(|target| before.contains_key(target));
            !targets.is_empty() && before.values().any(|imported| imported.contains(module))
        });
        if graph == before {
            return graph;
        }
    }
}

#[test]
fn top_level_modules_have_no_cycles() {
    let mut found = BTreeMap::new();
    for package in metadata()
        .packages
        .iter()
        .filter(|package| !package.name.starts_with("cluster-tests"))
    {
        let source = package.manifest_path.with_file_name("src");
        found.insert(package.name.to_string(), cycles(imports(source.as_std_path())));
    }
    found.retain(|_, graph| !graph.is_empty());
    assert!(found.is_empty(), "{found:?}");
}

/// The folders of `node/admin`, from the bottom up.
const ADMIN_LAYERS: [&str; 4] = ["base", "handlers", "status", "dispatch"];

#[test]
fn admin_layers_import_only_lower_layers() {
    let graph = imports(&root().join("node/admin/src"));
    assert!(graph["dispatch"].contains("base"), "{graph:?}");
    for module in graph.keys() {
        assert!(ADMIN_LAYERS.contains(&module.as_str()), "{module} is in no layer");
    }
    for (index, layer) in ADMIN_LAYERS.iter().enumerate() {
        for higher in &ADMIN_LAYERS[index + 1..] {
            let imported = graph.get(*layer).is_some_and(|targets| targets.contains(*higher));
            assert!(!imported, "{layer} imports {higher}");
        }
    }
}

#[test]
fn modules_of_an_admin_layer_have_no_cycles() {
    for layer in ["base", "handlers", "dispatch"] {
        let parent = format!("crate::{layer}::");
        let mut graph = Graph::new();
        for entry in root().join("node/admin/src").join(layer).read_dir().unwrap() {
            let path = entry.unwrap().path();
            let module = path.file_stem().unwrap().to_str().unwrap();
            if module != "mod" {
                let mut targets = root_names_below(&path, &parent, 1);
                targets.remove(module);
                graph.entry(module.to_owned()).or_default().extend(targets);
            }
        }
        assert_eq!(cycles(graph), Graph::new(), "in {layer}");
    }
}

#[test]
fn cycle_through_a_reexport_is_found() {
    let source = tempfile::tempdir().unwrap();
    std::fs::create_dir(source.path().join("b")).unwrap();
    for (file, text) in [
        ("lib.rs", "mod a;\npub use a::Item;"),
        ("a.rs", "use crate::{c, b::Other};"),
        ("b/inner.rs", "use super::super::Item;"),
        ("c.rs", "// crate::a"),
    ] {
        std::fs::write(source.path().join(file), text).unwrap();
    }
    assert_eq!(
        Vec::from_iter(cycles(imports(source.path())).into_keys()),
        ["a", "b"]
    );
}
