//! The width and colours of the terminal, and word wrapping.

use std::borrow::Cow;

use console::Term;
use textwrap::core::Word;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

use crate::output;

/// Assumed if the terminal reports no size.
const DEFAULT_WIDTH: usize = 80;

#[derive(Clone, Copy)]
pub(crate) struct Terminal {
    pub(crate) width: usize,
    pub(crate) has_colour: bool,
}

impl Terminal {
    /// `None` if standard output is a pipe or a file.
    pub(crate) fn of_stdout() -> Option<Self> {
        if !output::is_terminal() {
            return None;
        }
        let term = Term::stdout();
        let size = term.size_checked();
        Some(Self {
            width: size.map_or(DEFAULT_WIDTH, |(_, columns)| columns.into()),
            // False if `NO_COLOR` is set, or if `TERM` is unset or `dumb`.
            has_colour: term.features().colors_supported(),
        })
    }
}

/// Wraps sentences on a terminal, and leaves them as they are for a pipe.
pub(crate) fn prose(text: String) -> String {
    match Terminal::of_stdout() {
        Some(terminal) => wrap(&text, terminal.width, "").join("\n"),
        None => text,
    }
}

/// Splits a line at its spaces. A command in backticks is one word, so that it can be copied after wrapping.
pub(crate) fn words(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let mut is_quoted = false;
    let mut backticks_left = line.matches('`').count();
    let mut previous = ' ';
    let ends_word = move |character: char| {
        if character == '`' {
            backticks_left -= 1;
            is_quoted = !is_quoted && backticks_left > 0;
        }
        // An indentation belongs to the word after it, so that it never fills a line alone.
        let follows_word = std::mem::replace(&mut previous, character) != ' ';
        character == ' ' && follows_word && !is_quoted
    };
    Box::new(line.split_inclusive(ends_word).map(Word::from))
}

/// Breaks each line of `text` between words, and starts the continuations with `indent`. A word that is longer than
/// `width` stays whole.
pub(crate) fn wrap(text: &str, width: usize, indent: &str) -> Vec<String> {
    let options = Options::new(width)
        .subsequent_indent(indent)
        .break_words(false)
        .word_separator(WordSeparator::Custom(words))
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    let lines = text.split('\n').flat_map(|line| textwrap::wrap(line, &options));
    lines.map(Cow::into_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_only_between_words() {
        assert_eq!(wrap("  one two three", 9, "> "), ["  one two", "> three"]);
        assert_eq!(wrap("a overlong b", 4, ""), ["a", "overlong", "b"]);
        assert_eq!(wrap("  over-long b", 7, ""), ["  over-long", "b"]);
        assert_eq!(wrap("one two\nsix", 5, "> "), ["one", "> two", "six"]);
        assert_eq!(wrap("a  b\n\nc", 4, ""), ["a  b", "", "c"]);
    }

    #[test]
    fn an_unpaired_backtick_does_not_stop_wrapping() {
        assert_eq!(wrap("`a b` it`s c d", 4, ""), ["`a b`", "it`s", "c d"]);
    }

    #[test]
    fn a_command_stays_on_one_line() {
        assert_eq!(
            wrap("run `jobs run scrub`, then wait", 12, ""),
            ["run", "`jobs run scrub`,", "then wait"]
        );
    }
}
