//! Checks every `holdfast` command in the README and the manual against the parser. No command is run.
//!
//! A command in a shell block must be complete. One in a sentence may omit required arguments. `admin` at the start of
//! a command is short for `holdfast admin`.

use std::ffi::OsString;
use std::fs;
use std::mem::take;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, CommandFactory};

use super::hints::HINTS;
use super::{Arguments, understood};

/// Strings of the stored formats that look like commands.
const FORMAT_LABELS: [&str; 2] = ["holdfast cluster settings 1", "holdfast recovery kit 1"];

/// A line of a shell block, or the text between backticks.
struct Snippet {
    text: String,
    is_inline: bool,
}

fn snippets(page: &str) -> Vec<Snippet> {
    let mut found = Vec::new();
    let mut prose = String::new();
    let mut language = None;
    let page = page.replace("\\\n", " ");
    for line in page.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("```") {
            language = language.is_none().then_some(name);
            continue;
        }
        let prompt = line
            .split_once("$ ")
            .filter(|(host, _)| !host.contains([' ', '`']));
        // After a prompt, the lines of a block that have none are output.
        if prompt.is_some() && language.is_some() {
            language = Some("text");
        }
        if prompt.is_some() || matches!(language, Some("sh" | "bash" | "console")) {
            found.push(Snippet {
                text: prompt.map_or(line, |(_, text)| text).to_owned(),
                is_inline: false,
            });
        } else if language.is_none() {
            prose.push_str(line);
            prose.push('\n');
        }
    }
    for paragraph in prose.split("\n\n") {
        found.extend(paragraph.split('`').skip(1).step_by(2).map(|text| Snippet {
            text: text.replace("\\|", "|"),
            is_inline: true,
        }));
    }
    found
}

/// Splits a line of shell at its operators, and each part into unquoted words.
fn shell_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let line = line.replace(" 2>", " >");
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            '\'' | '"' => {
                let quoted = characters.by_ref().take_while(|next| *next != character);
                word.get_or_insert_default().extend(quoted);
            }
            '#' if word.is_none() => break,
            ' ' | '\n' => words.extend(word.take()),
            '|' | '&' | ';' | '<' | '>' | '(' | ')' => {
                words.extend(word.take());
                commands.push(take(&mut words));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    commands.push(words);
    commands
}

/// The arguments of `holdfast`, if the command runs it. Users, services and containers have that name too.
fn holdfast_arguments<'a>(parser: &Command, words: &'a [String]) -> Option<&'a [String]> {
    if words.len() < 2 || FORMAT_LABELS.contains(&words.join(" ").as_str()) {
        return None;
    }
    if words[0] == "admin" {
        return Some(words);
    }
    let program = (0..words.len() - 1).find(|&index| {
        let is_named = words[index].rsplit('/').next() == Some("holdfast");
        let starts_command = index == 0 || matches!(words[index - 1].as_str(), "sudo" | "--" | "do");
        is_named && (starts_command || parser.find_subcommand(&words[index + 1]).is_some())
    })?;
    Some(&words[program + 1..])
}

/// Whether the page names a variable that takes the place of an argument of this subcommand.
fn uses_environment(parser: &Command, subcommand: &str, page: &str) -> bool {
    parser
        .find_subcommand(subcommand)
        .into_iter()
        .flat_map(|command| command.get_arguments())
        .filter(|argument| !argument.is_global_set())
        .filter_map(Arg::get_env)
        .any(|name| page.contains(name.to_str().unwrap()))
}

/// Whether the reader or the shell fills in this value, as in `TIME` or `$name`.
fn is_placeholder(value: &str) -> bool {
    value.contains('$') || (value.starts_with(char::is_uppercase) && !value.contains(char::is_lowercase))
}

fn is_mistake(error: &clap::Error, may_be_partial: bool) -> bool {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => false,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => !may_be_partial,
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let value = error
                .get(ContextKind::InvalidValue)
                .map(ToString::to_string)
                .unwrap_or_default();
            if value.is_empty() {
                !may_be_partial
            } else {
                !is_placeholder(&value)
            }
        }
        _ => true,
    }
}

/// One result for each `holdfast` command of the page.
fn check(parser: &mut Command, page: &str) -> Vec<Result<(), String>> {
    let mut results = Vec::new();
    for snippet in snippets(page) {
        for words in shell_commands(&snippet.text) {
            let Some(arguments) = holdfast_arguments(parser, &words) else {
                continue;
            };
            let ellipsis = arguments
                .iter()
                .position(|word| matches!(word.as_str(), "…" | "..." | "$@"));
            let may_be_partial =
                snippet.is_inline || ellipsis.is_some() || uses_environment(parser, &arguments[0], page);
            let given = &arguments[..ellipsis.unwrap_or(arguments.len())];
            let line = std::iter::once(OsString::from("holdfast")).chain(given.iter().map(OsString::from));
            results.push(match parser.try_get_matches_from_mut(understood(line)) {
                Err(error) if is_mistake(&error, may_be_partial) => Err(format!("{}\n{error}", snippet.text)),
                _ => Ok(()),
            });
        }
    }
    results
}

fn collect_pages(folder: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_pages(&path, pages);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
}

fn manual_pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut pages = vec![root.join("README.md")];
    collect_pages(&root.join("docs"), &mut pages);
    // This page is generated from the parser, and its headings are synopses.
    pages.retain(|path| !path.ends_with("reference/admin.md"));
    pages
}

#[test]
fn every_command_in_the_manual_parses() {
    let mut parser = Arguments::command();
    let mut accepted = 0;
    let mut mistakes = Vec::new();
    for path in manual_pages() {
        for result in check(&mut parser, &fs::read_to_string(&path).unwrap()) {
            match result {
                Ok(()) => accepted += 1,
                Err(mistake) => mistakes.push(format!("{}: {mistake}", path.display())),
            }
        }
    }
    assert!(mistakes.is_empty(), "{}", mistakes.join("\n"));
    assert!(accepted > 300, "found only {accepted} commands");
}

#[test]
fn the_manual_uses_the_spellings_of_the_help() {
    let parser = Arguments::command();
    let admin = parser.find_subcommand("admin").unwrap();
    for path in manual_pages() {
        let page = fs::read_to_string(&path).unwrap();
        for words in snippets(&page)
            .iter()
            .flat_map(|snippet| shell_commands(&snippet.text))
        {
            if let Some([first, name, ..]) = holdfast_arguments(&parser, &words)
                && first == "admin"
            {
                let is_hidden = admin.find_subcommand(name).is_some_and(Command::is_hide_set);
                assert!(!is_hidden, "{}: {}", path.display(), words.join(" "));
            }
        }
    }
}

#[test]
fn every_command_in_a_hint_parses() {
    let mut parser = Arguments::command();
    for (.., tip) in HINTS {
        let expected = vec![Ok(()); tip.matches("`holdfast ").count()];
        assert_eq!(check(&mut parser, tip), expected, "{tip}");
    }
}

#[test]
fn wrong_commands_are_found() {
    let mut parser = Arguments::command();
    for page in [
        "Run `holdfast state`.",
        "Run `admin status\n--everything`.",
        "Run `holdfast admin status --timeout soon`.",
        "```sh\nsudo holdfast admin backends drain # cloud\n```",
        "```bash\ncd / && docker exec holdfast holdfast admin \\\n  state\n```",
        "```console\nholdfast init\n```",
        "```console\n$ holdfast admin status --timeout\nholdfast prints this\n```",
    ] {
        let results = check(&mut parser, page);
        assert!(matches!(results.as_slice(), [Err(_)]), "{page}: {results:?}");
    }
}
