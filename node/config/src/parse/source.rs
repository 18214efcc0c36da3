//! Loads YAML files as configuration layers.
//!
//! Each layer is parsed separately; figment then merges them and tracks the source of each value. Lists are
//! replaced whole and sections are merged key by key.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};

use crate::parse::yaml::parse;
use crate::problem::{Problem, Warning};
use crate::text::{decode, lookalikes};

/// Largest file that is read: far above any real configuration, far below what would hurt.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// Permission bits of others; the group may read, as packages install configurations 0640 root:group.
const OTHERS: u32 = 0o007;

/// One parsed layer.
#[derive(Clone)]
pub(crate) struct Layer {
    name: String,
    dict: Dict,
    exposure: Exposure,
    hints: Vec<String>,
}

/// A layer that must not be used.
#[derive(Clone)]
pub(crate) struct Unfit {
    /// What is wrong with it, at least one thing.
    pub(crate) problems: Vec<Problem>,
    /// What stands in it beside that, so that the rest can be checked too; `None` where it cannot be read at all.
    pub(crate) rest: Option<Layer>,
}

impl From<Problem> for Unfit {
    fn from(problem: Problem) -> Self {
        Self {
            problems: vec![problem],
            rest: None,
        }
    }
}

/// Without what stands in it, which may be secret.
impl fmt::Debug for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Unfit").field(&self.problems).finish()
    }
}

/// Who may look into a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// Its owner, and a group that somebody chose.
    Kept,
    /// Everybody on the machine, by these permission bits.
    Open(u32),
}

impl Layer {
    /// Reads a file.
    pub(crate) fn file(path: &Path) -> Result<Self, Unfit> {
        let name = path.display().to_string();
        let (text, exposure) =
            read(path).map_err(|error| Problem::new("", format!("cannot read {name}: {error}")))?;
        let exposed = |layer| Self { exposure, ..layer };
        Self::text(name, &text)
            .map(exposed)
            .map_err(|Unfit { problems, rest }| Unfit {
                problems,
                rest: rest.map(exposed),
            })
    }

    /// What it is called in messages.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Who may look into it.
    pub(crate) fn exposure(&self) -> Exposure {
        self.exposure
    }

    /// Warnings about characters that look like YAML syntax but are not.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let warning = |hint: &String| Warning {
            path: String::new(),
            message: hint.clone(),
        };
        self.hints.iter().map(warning).collect()
    }

    /// Parses YAML that is called `name` in messages.
    pub(crate) fn text(name: impl Into<String>, yaml: &str) -> Result<Self, Unfit> {
        let name = name.into();
        let yaml = yaml.trim_start_matches('\u{feff}');
        let hints = lookalikes(&name, yaml);
        let (dict, mut problems) = match parse(&name, yaml) {
            Ok(parsed) => parsed,
            Err(error) => {
                let messages = std::iter::once(error).chain(hints);
                return Err(Unfit {
                    problems: messages.map(|message| Problem::new("", message)).collect(),
                    rest: None,
                });
            }
        };
        for problem in &mut problems {
            problem.layer = (!problem.path.is_empty()).then(|| name.clone());
        }
        let exposure = Exposure::Kept;
        let layer = Self {
            name,
            dict,
            exposure,
            hints,
        };
        if problems.is_empty() {
            return Ok(layer);
        }
        Err(Unfit {
            problems,
            rest: Some(layer),
        })
    }

    /// Adds to each of these lists what the layers below have in it, but for items whose name an item
    /// of this layer bears. What stands in this layer keeps its place, so that messages find it.
    pub(crate) fn beside_items_of(mut self, below: &Figment, lists: &[&str]) -> Self {
        for list in lists {
            let Some(Value::Array(_, items)) = self.dict.get_mut(list) else {
                continue;
            };
            let Ok(Value::Array(_, mut kept)) = below.find_value(list) else {
                continue;
            };
            kept.retain(|item| {
                name_of(item).is_none_or(|name| items.iter().all(|own| name_of(own) != Some(name)))
            });
            items.append(&mut kept);
        }
        self
    }
}

fn name_of(item: &Value) -> Option<&str> {
    item.as_dict()?.get("name")?.as_str()
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.name.clone())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Ok(Map::from([(Profile::Default, self.dict.clone())]))
    }
}

fn read(path: &Path) -> std::io::Result<(String, Exposure)> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let mode = metadata.mode() & 0o7777;
    // A pipe is read by whoever it was made for.
    let exposure = if metadata.is_file() && mode & OTHERS != 0 {
        Exposure::Open(mode)
    } else {
        Exposure::Kept
    };
    file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(std::io::Error::new(
            std::io::ErrorKind::FileTooLarge,
            format!("the file is larger than {MAX_FILE_BYTES} bytes"),
        ));
    }
    let text = decode(&bytes).map_err(std::io::Error::other)?;
    Ok((text, exposure))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn problems(yaml: &str) -> Vec<String> {
        match Layer::text("test.yaml", yaml) {
            Ok(_) => Vec::new(),
            Err(unfit) => unfit.problems.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn scalars_keep_their_kind() {
        let layer = Layer::text(
            "t",
            "a: text\nb: 12\nc: -3\nd: 1.5\ne: true\nf: '12'\ng:\nh: [1, x]\ni: {j: k}",
        )
        .unwrap();
        let kind = |key: &str| layer.dict[key].actual_kind();
        assert_eq!(kind("a"), "text");
        assert_eq!(kind("f"), "text");
        assert!(layer.dict["b"].to_u128() == Some(12) && layer.dict["c"].to_i128() == Some(-3));
        assert_eq!(layer.dict["e"].to_bool(), Some(true));
        assert!(matches!(layer.dict["g"], Value::Empty(..)));
        assert_eq!(layer.dict["h"].as_array().unwrap().len(), 2);
        assert!(layer.dict["i"].as_dict().is_some());
    }

    trait Kind {
        fn actual_kind(&self) -> &'static str;
    }

    impl Kind for Value {
        fn actual_kind(&self) -> &'static str {
            if self.as_str().is_some() { "text" } else { "other" }
        }
    }

    #[test]
    fn duplicate_keys_strange_keys_and_tags_are_all_reported_at_once() {
        let yaml = "server:\n  a: 1\n  a: 2\nlist:\n  - x: 1\n    x: 2\n7: y\nz: !secret w\n";
        assert_eq!(
            problems(yaml),
            [
                "server.a: is a duplicate key (in test.yaml)",
                "list[0].x: is a duplicate key (in test.yaml)",
                "a key in this section is not a string; quote it",
                "z: YAML tags (!name) are not supported (in test.yaml)",
            ]
        );
    }

    #[test]
    fn broken_yaml_names_the_place() {
        let found = problems("server:\n  listen_addr: [\n");
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("test.yaml is not valid YAML: "), "{found:?}");
        assert!(found[0].contains("line"), "{found:?}");
    }

    #[test]
    fn a_list_or_a_scalar_at_the_top_is_refused_and_an_empty_file_is_empty() {
        assert_eq!(
            problems("- a\n- b\n"),
            ["test.yaml must be a mapping of sections such as `server:`"]
        );
        assert_eq!(
            problems("hello"),
            ["test.yaml must be a mapping of sections such as `server:`"]
        );
        assert!(problems("").is_empty());
        assert!(problems("# nothing\n").is_empty());
        assert_eq!(problems("a: 1\n---\nb: 2\n").len(), 1);
    }

    #[test]
    fn alias_expansion_is_limited() {
        let mut bomb = "a: &a [x, x, x, x, x, x, x, x, x]\n".to_owned();
        for (from, to) in ('a'..='y').zip('b'..='z') {
            bomb.push_str(&format!("{to}: &{to} [{}]\n", format!("*{from},").repeat(9)));
        }
        assert_eq!(problems(&bomb).len(), 1);

        let long = "x".repeat(200_000);
        for yaml in [
            format!("a: &a {long}\nb: [{}]", "*a,".repeat(20_000)),
            format!("a: &a {{k: {long}}}\nb: [{}]", "{<<: *a},".repeat(20_000)),
            format!("? {long}\n: [{}]", "1,".repeat(20_000)),
        ] {
            assert_eq!(
                problems(&yaml),
                ["test.yaml expands to more than 16 MiB; use fewer aliases or values"]
            );
        }
    }

    #[test]
    fn nesting_is_limited() {
        let lists = |depth: usize| format!("a: {}1{}", "[".repeat(depth), "]".repeat(depth));
        assert_eq!(problems(&lists(31)), [""; 0]);
        for yaml in [
            lists(32),
            lists(100_000),
            format!("a: {}", "[".repeat(100_000)),
            format!("a: {}", "{a: ".repeat(100_000)),
            format!("a: {}", "[']',".repeat(100_000)),
            format!("{}a", "- ".repeat(1000)),
            "a: &a [*a]".to_owned(),
        ] {
            assert_eq!(
                problems(&yaml),
                ["test.yaml is nested more than 32 levels deep at line 1"]
            );
        }
    }

    #[test]
    fn brackets_in_strings_and_comments_are_not_nesting() {
        let open = "[".repeat(100);
        let yaml = format!("# {open}\na: x{open}\nb: 'it''s {open}'\nc: \"\\\" {open}\"\n");
        assert_eq!(problems(&yaml), [""; 0]);
    }

    #[test]
    fn a_later_layer_replaces_scalars_and_lists_and_merges_sections() {
        let low = Layer::text("low", "server: {a: 1, b: 2}\nlist: [1, 2, 3]").unwrap();
        let high = Layer::text("high", "server: {b: 3}\nlist: [4]").unwrap();
        let merged = Figment::from(low).merge(high);
        assert_eq!(merged.find_value("server.a").unwrap().to_u128(), Some(1));
        assert_eq!(merged.find_value("server.b").unwrap().to_u128(), Some(3));
        assert_eq!(merged.find_value("list").unwrap().into_array().unwrap().len(), 1);
        assert_eq!(merged.find_metadata("server.a").unwrap().name, "low");
        assert_eq!(merged.find_metadata("server.b").unwrap().name, "high");
    }

    #[test]
    fn a_missing_file_and_one_that_is_too_large_are_problems() {
        let folder = tempfile::tempdir().unwrap();
        let missing = Layer::file(&folder.path().join("none.yaml")).err().unwrap();
        let missing = &missing.problems[0].message;
        assert!(missing.contains("none.yaml"), "{missing}");
        let large = folder.path().join("large.yaml");
        std::fs::write(&large, vec![b'#'; MAX_FILE_BYTES as usize + 1]).unwrap();
        assert!(
            Layer::file(&large).err().unwrap().problems[0]
                .message
                .contains("larger than")
        );
    }

    proptest! {
        #[test]
        fn no_text_makes_the_reader_panic(yaml in "\\PC{0,60}|[a-z:\\- \\n\\[\\]{}&*!|>'\"#]{0,60}") {
            let _ = Layer::text("t", &yaml);
        }
    }
}
