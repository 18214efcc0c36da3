//! Configurations as people write and save them load like their clean form, or get a message that names the cause.

use super::*;

const CLEAN: &str = "server:\n  region: eu\nbackends:\n  - name: disk\n    path: /srv/données\n";

fn effective(loaded: Result<Loaded, Problems>) -> String {
    let loaded = loaded.unwrap_or_else(|problems| panic!("{problems}"));
    loaded.effective.to_string()
}

fn load_bytes(bytes: &[u8]) -> Result<Loaded, Problems> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    Loader::new().file(file.path()).load()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn encodings_line_ends_and_document_markers_change_nothing() {
    let with_bom = format!("\u{feff}{CLEAN}");
    for bytes in [
        utf16(&with_bom, u16::to_le_bytes),
        utf16(&with_bom, u16::to_be_bytes),
        with_bom.into_bytes(),
        CLEAN.replace('\n', "\r\n").into_bytes(),
        format!("---\n{CLEAN}---\n").into_bytes(),
        format!("{CLEAN}...\n").into_bytes(),
    ] {
        assert_eq!(effective(load_bytes(&bytes)), effective(load(CLEAN)), "{bytes:?}");
    }
}

#[test]
fn other_encodings_are_refused_with_a_remedy() {
    for (bytes, expected) in [
        (b"a: 1\n# caf\xe9\n".to_vec(), "line 2 is not valid UTF-8"),
        (utf16(MINIMAL, u16::to_le_bytes), "the encoding is not recognized"),
        // Half of a surrogate pair, and half of a code unit.
        (b"\xff\xfea\0\0\xd8".to_vec(), "the encoding is not recognized"),
        (b"\xff\xfea\0b".to_vec(), "the encoding is not recognized"),
    ] {
        let found = load_bytes(&bytes).unwrap_err().to_string();
        assert!(
            found.ends_with(&format!("{expected}; save the file as UTF-8")),
            "{found}"
        );
    }
}

#[test]
fn other_spellings_of_values_load_like_the_clean_ones() {
    for (variant, clean) in [
        ("root_health: yes", "root_health: true"),
        ("root_health: On", "root_health: true"),
        ("presigned_v2: no", "presigned_v2: false"),
        ("presigned_v2: OFF", "presigned_v2: false"),
        ("region: no", "region: 'no'"),
        ("body_memory: 1.5GB", "body_memory: 1536MiB"),
        ("body_memory: 10Gi", "body_memory: 10GiB"),
        ("body_memory: 1e10", "body_memory: 10000000000"),
        ("max_connections: 1e4", "max_connections: 10000"),
        ("read_timeout: 2min", "read_timeout: 2m"),
    ] {
        let server = |line: &str| effective(load(&format!("{MINIMAL}server:\n  {line}\n")));
        assert_eq!(server(variant), server(clean), "{variant}");
    }
}

#[test]
fn merge_keys_fill_in_missing_keys() {
    let merged = "
defaults: &defaults {type: fs, quota_bytes: 1GB}
x-quotas:
  large: &large {quota_bytes: 2GB}
backends:
  - &first {<<: *defaults, name: a, path: /a}
  - {quota_bytes: 3GB, <<: *first, name: b, path: /b}
  - {<<: [*large, *defaults], name: c, path: /c}
";
    let clean = "
backends:
  - {name: a, type: fs, path: /a, quota_bytes: 1GB}
  - {name: b, type: fs, path: /b, quota_bytes: 3GB}
  - {name: c, type: fs, path: /c, quota_bytes: 2GB}
";
    assert_eq!(effective(load(merged)), effective(load(clean)));
}

#[test]
fn an_invalid_merge_and_an_unused_template_are_refused() {
    assert_eq!(
        problems_beside_minimal("server: {<<: defaults}"),
        ["server.<<: expected a mapping or a list of mappings, as in `<<: *defaults` (in test.yaml)"]
    );
    assert_eq!(
        problems_beside_minimal("xyzzy_frobnicate: &unused {region: eu}"),
        ["xyzzy_frobnicate: is not a known key"]
    );
}

#[test]
fn a_tab_indent_is_named_with_its_line() {
    for (spaces, tab, line) in [("  region", "\tregion", 2), ("    path", "\tpath", 5)] {
        assert_eq!(
            problems(&CLEAN.replace(spaces, tab)),
            [format!(
                "line {line} of test.yaml is indented with a tab; use spaces"
            )]
        );
    }
}

#[test]
fn lookalike_characters_are_named_with_their_line() {
    for (clean, pasted, expected) in [
        (
            "  region",
            "\u{a0}\u{a0}region",
            "line 2 of test.yaml has a non-breaking",
        ),
        (
            "name: disk",
            "name:\u{a0}disk",
            "line 4 of test.yaml has a non-breaking",
        ),
        ("disk", "“disk”", "line 4 of test.yaml has a curly quote"),
        (
            "backends",
            "\u{200b}backends",
            "line 3 of test.yaml has an invisible",
        ),
    ] {
        let found = load(&CLEAN.replace(clean, pasted)).unwrap_err().to_string();
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn a_secret_keeps_its_curly_quotes_and_causes_a_warning() {
    let loaded =
        minimal("# “a comment”\nusers: [{access_key: a, secret_key: “a-secret”, create_buckets: true}]");
    let secret = &loaded.config.cluster.users[0].credential.secret_access_key;
    assert_eq!(secret.expose(), "“a-secret”");
    let warnings: Vec<_> = loaded.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "line 3 of test.yaml has a curly quote, which YAML reads as part of the value; use a straight quote"
        ]
    );
}
