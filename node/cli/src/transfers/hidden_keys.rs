//! Reads the file of `transfers verify --hidden-keys`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::AdminError;

const MAX_BYTES: u64 = 16 << 20;

/// The lines of the file, each `BUCKET/KEY`.
pub(super) fn read(path: &Path) -> Result<Vec<String>, AdminError> {
    let names = File::open(path)
        .map_err(|error| error.to_string())
        .and_then(parse);
    names.map_err(|cause| {
        AdminError::other(format!(
            "cannot use {}: {cause}; create it as in \"Find hidden keys\" in docs/guides/switching.md",
            path.display()
        ))
    })
}

fn parse(file: impl Read) -> Result<Vec<String>, String> {
    let text = node_config::decode_text(file, MAX_BYTES).map_err(|error| error.to_string())?;
    let mut names = Vec::new();
    for (index, line) in text.lines().enumerate() {
        // A path such as `./photos/a/b` would match no bucket, and so go unchecked.
        if !line.starts_with(char::is_alphanumeric) || !line.contains('/') {
            return Err(format!("line {} is not BUCKET/KEY", index + 1));
        }
        // MinIO's name for the folder of a key that ends with `/`.
        let folder = line.strip_suffix("__XLDIR__");
        names.push(folder.map_or_else(|| line.to_owned(), |folder| format!("{folder}/")));
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_name_bucket_and_key() {
        assert!(parse(std::io::empty()).unwrap().is_empty());
        assert_eq!(
            parse(b"b/d/f\nb/d/g__XLDIR__\n".as_slice()).unwrap(),
            ["b/d/f", "b/d/g/"]
        );
        assert!(
            parse(b"b/d/f\n./b/d/g".as_slice())
                .unwrap_err()
                .contains("line 2")
        );
        assert!(
            parse(std::io::repeat(b'a'))
                .unwrap_err()
                .contains("16777216 bytes")
        );
    }
}
