//! The make targets run every test and describe themselves.

use super::{metadata, read, root};

fn makefile() -> String {
    read(&root().join("Makefile"))
}

fn test_script() -> String {
    read(&root().join(".ci/run-tests"))
}

#[test]
fn demo_shares_the_test_build() {
    let makefile = makefile();
    let (_, rest) = makefile.split_once("\ndemo:").unwrap();
    let (recipe, _) = rest.split_once("\n\n").unwrap();
    for commands in [recipe, &test_script()] {
        assert!(
            commands.contains(".ci/build-debug"),
            "with another build command, `make test` compiles everything again"
        );
    }
}

#[test]
fn parts_of_test_all_cover_every_test_target() {
    let makefile = makefile();
    let script = test_script();
    let rest_of_line = |text: &str, start: &str| {
        let rest = text
            .lines()
            .find_map(|line| line.trim_start().strip_prefix(start));
        rest.unwrap_or_else(|| panic!("no line starts with {start:?}"))
            .to_owned()
    };
    let parts = rest_of_line(&makefile, "TEST_PARTS = ");
    let mut selected = rest_of_line(&script, "shared=");
    for part in parts.split(' ') {
        selected += &rest_of_line(&script, &format!("{part}) targets="));
    }
    assert!(
        selected.contains("${slow[@]}"),
        "no part runs what `make test` skips"
    );
    let words: Vec<_> = selected.split([' ', '(', ')']).collect();
    for package in metadata().packages {
        for target in package
            .targets
            .iter()
            .filter(|target| target.is_test() && target.test)
        {
            let name = target.name.as_str();
            assert!(
                words.contains(&name),
                "add the test target {name} to a part in .ci/run-tests"
            );
        }
    }
}

#[test]
fn help_describes_every_target() {
    let makefile = makefile();
    let rules: Vec<_> = makefile
        .lines()
        .filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()))
        .filter_map(|line| line.split_once(':'))
        .collect();
    assert!(rules.len() > 20, "the rules were not found");
    for target in rules.iter().flat_map(|(targets, _)| targets.split(' ')) {
        let is_described = rules
            .iter()
            .any(|(name, rest)| *name == target && rest.contains("## "));
        assert!(
            is_described,
            "describe `make {target}` in a ## comment on its rule"
        );
    }
}
