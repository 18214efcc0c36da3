//! Decodes configuration files and finds characters that look like YAML syntax but are not.

use std::io::{self, Read};

use encoding_rs::{Encoding, UTF_8};

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let content = &bytes[mark_length..];
    match encoding.decode_without_bom_handling_and_without_replacement(content) {
        // NUL characters indicate UTF-32, UTF-16 without a byte order mark, or a binary file.
        Some(text) if !text.contains('\0') => Ok(text.into_owned()),
        None if encoding == UTF_8 => {
            let valid = &content[..Encoding::utf8_valid_up_to(content)];
            let line = valid.split(|byte| *byte == b'\n').count();
            Err(format!("line {line} is not valid UTF-8; save the file as UTF-8"))
        }
        _ => Err("the encoding is not recognized; save the file as UTF-8".to_owned()),
    }
}

/// The size limit of a file that holds a token.
pub const MAX_TOKEN_FILE_BYTES: u64 = 64 << 10;

/// Reads a file that a person supplies, of at most `limit` bytes, without its byte order mark and carriage returns.
pub fn read_text(path: impl AsRef<std::path::Path>, limit: u64) -> io::Result<String> {
    decode_text(std::fs::File::open(path)?, limit)
}

/// Like [`read_text`], for an open file.
pub fn decode_text(file: impl Read, limit: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(io::Error::other(format!("it has more than {limit} bytes")));
    }
    let text = decode(&bytes).map_err(io::Error::other)?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Describes the first of each kind of lookalike outside comments. Such characters come from web pages and word
/// processors. They are not replaced, because a secret may contain them on purpose.
pub(crate) fn lookalikes(name: &str, text: &str) -> Vec<String> {
    let mut found: Vec<(usize, &str)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let mut previous = ' ';
        for c in line.chars() {
            if c == '#' && previous.is_ascii_whitespace() {
                break;
            }
            if let Some(kind) = lookalike(previous, c)
                && found.iter().all(|(_, seen)| *seen != kind)
            {
                found.push((number, kind));
            }
            previous = c;
        }
    }
    found
        .into_iter()
        .map(|(number, kind)| format!("line {number} of {name} has {kind}"))
        .collect()
}

fn lookalike(previous: char, c: char) -> Option<&'static str> {
    let starts_token = previous.is_whitespace() || matches!(previous, '[' | '{' | ',');
    match c {
        '“' | '”' | '„' | '‘' | '’' if starts_token => {
            Some("a curly quote, which YAML reads as part of the value; use a straight quote")
        }
        '\u{200b}' | '\u{2060}' | '\u{feff}' => Some("an invisible zero-width character; retype the line"),
        _ if c.is_whitespace() && !c.is_ascii() => {
            Some("a non-breaking or other Unicode space, which YAML reads as text; use a plain space")
        }
        _ => None,
    }
}
