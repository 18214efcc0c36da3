//! The patterns of policies: `*` is any run of characters, `?` is one character, and a variable is the user's name.
//!
//! A pattern is compiled into the segments between its `*`s. The first and last are anchored, and the leftmost match of
//! each other one is always the best, so nothing is tried twice. `memchr` finds a literal segment in linear time, and
//! the shift-and algorithm finds one with a `?`.

use std::collections::BTreeMap;

use memchr::arch::all::twoway::Finder;

const WORD: usize = u64::BITS as usize;
/// The cost of each `WORD` characters of a segment that is not literal, in literal searches.
const SLOW_SEARCH: usize = 4;
const USER_VARIABLES: [&str; 2] = ["${aws:username}", "${aws:userid}"];

#[derive(Debug)]
pub(super) struct Pattern {
    first: Segment,
    /// The segments with a `*` on both sides.
    middle: Vec<Search>,
    /// `None` without any `*`.
    last: Option<Segment>,
}

#[derive(Debug)]
struct Segment(Vec<Piece>);

#[derive(Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    AnyCharacter,
    User,
}

#[derive(Debug)]
enum Search {
    /// Two-Way search. `memmem` is faster on ordinary text, but several times slower on text that is made to be slow.
    Literal(Finder, String),
    WithWildcard(ShiftAnd),
    /// Has a variable, so it is compiled once the user is known.
    Template(Segment),
}

/// Bit `i` of a mask is set if position `i` of the segment accepts a character.
#[derive(Debug)]
struct ShiftAnd {
    length: usize,
    masks: BTreeMap<char, Vec<u64>>,
    /// The mask of all other characters.
    wildcards: Vec<u64>,
}

/// What matching costs. New policies have a limit on each figure.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cost {
    /// Comparisons at a fixed position.
    pub(super) comparisons: usize,
    /// Passes over the whole text.
    pub(super) searches: usize,
}

impl std::iter::Sum for Cost {
    fn sum<I: Iterator<Item = Self>>(costs: I) -> Self {
        costs.fold(Self::default(), |sum, cost| Self {
            comparisons: sum.comparisons + cost.comparisons,
            searches: sum.searches + cost.searches,
        })
    }
}

pub(super) fn has_variable(text: &str) -> bool {
    text.contains("${")
}

pub(super) fn substitute(text: &str, user: &str) -> String {
    let [name, id] = USER_VARIABLES;
    text.replace(id, name).replace(name, user)
}

/// Refuses policy variables other than the user's name.
pub(super) fn check_variables(text: &str) -> Result<(), String> {
    if has_variable(&substitute(text, "")) {
        return Err(format!(
            "{text} has an unknown variable; only {} are supported",
            USER_VARIABLES.join(" and ")
        ));
    }
    Ok(())
}

impl Pattern {
    pub(super) fn new(text: &str) -> Self {
        let mut segments = text.split('*');
        let first = Segment::new(segments.next().unwrap_or_default(), true);
        let last = segments.next_back().map(|text| Segment::new(text, true));
        let middle = segments
            .filter(|text| !text.is_empty())
            .map(Search::new)
            .collect();
        Self { first, middle, last }
    }

    /// A pattern in which `*` and `?` are ordinary characters.
    pub(super) fn literal(text: &str) -> Self {
        Self {
            first: Segment::new(text, false),
            middle: Vec::new(),
            last: None,
        }
    }

    /// Without a user, a pattern with a variable matches nothing.
    pub(super) fn matches(&self, text: &str, user: Option<&str>) -> bool {
        let Some(rest) = self.first.strip_start(text, user) else {
            return false;
        };
        let Some(last) = &self.last else {
            return rest.is_empty();
        };
        let Some(rest) = last.strip_end(rest, user) else {
            return false;
        };
        self.middle
            .iter()
            .try_fold(rest, |rest, search| search.skip_past(rest, user))
            .is_some()
    }

    pub(super) fn cost(&self) -> Cost {
        let anchored = self
            .last
            .iter()
            .chain([&self.first])
            .flat_map(|segment| &segment.0);
        Cost {
            comparisons: 1 + anchored.filter(|piece| !matches!(piece, Piece::Text(_))).count(),
            searches: self.middle.iter().map(Search::cost).sum(),
        }
    }
}

impl Segment {
    fn new(mut text: &str, has_wildcards: bool) -> Self {
        let mut pieces = Vec::new();
        while let Some(character) = text.chars().next() {
            if let Some(rest) = USER_VARIABLES
                .iter()
                .find_map(|variable| text.strip_prefix(variable))
            {
                pieces.push(Piece::User);
                text = rest;
                continue;
            }
            match pieces.last_mut() {
                _ if has_wildcards && character == '?' => pieces.push(Piece::AnyCharacter),
                Some(Piece::Text(run)) => run.push(character),
                _ => pieces.push(Piece::Text(character.into())),
            }
            text = &text[character.len_utf8()..];
        }
        Self(pieces)
    }

    fn strip_start<'t>(&self, text: &'t str, user: Option<&str>) -> Option<&'t str> {
        self.0.iter().try_fold(text, |text, piece| match piece {
            Piece::Text(run) => text.strip_prefix(run),
            Piece::AnyCharacter => text.strip_prefix(|_| true),
            Piece::User => text.strip_prefix(user?),
        })
    }

    /// What each position accepts; `None` for a `?`.
    fn characters(&self, user: &str) -> Vec<Option<char>> {
        let mut characters = Vec::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(run) => characters.extend(run.chars().map(Some)),
                Piece::AnyCharacter => characters.push(None),
                Piece::User => characters.extend(user.chars().map(Some)),
            }
        }
        characters
    }

    fn strip_end<'t>(&self, text: &'t str, user: Option<&str>) -> Option<&'t str> {
        self.0.iter().try_rfold(text, |text, piece| match piece {
            Piece::Text(run) => text.strip_suffix(run),
            Piece::AnyCharacter => text.strip_suffix(|_| true),
            Piece::User => text.strip_suffix(user?),
        })
    }
}

impl Search {
    fn new(text: &str) -> Self {
        let segment = Segment::new(text, true);
        if has_variable(text) {
            Self::Template(segment)
        } else {
            Self::compile(&segment.characters(""))
        }
    }

    fn compile(characters: &[Option<char>]) -> Self {
        match characters.iter().copied().collect::<Option<String>>() {
            Some(literal) => Self::Literal(Finder::new(literal.as_bytes()), literal),
            None => Self::WithWildcard(ShiftAnd::new(characters)),
        }
    }

    /// The text after the leftmost match.
    fn skip_past<'t>(&self, text: &'t str, user: Option<&str>) -> Option<&'t str> {
        match self {
            Self::Literal(finder, needle) => {
                text.get(finder.find(text.as_bytes(), needle.as_bytes())? + needle.len()..)
            }
            Self::WithWildcard(search) => search.skip_past(text),
            Self::Template(segment) => Self::compile(&segment.characters(user?)).skip_past(text, None),
        }
    }

    fn cost(&self) -> usize {
        match self {
            Self::Literal(..) => 1,
            Self::WithWildcard(search) => SLOW_SEARCH * search.wildcards.len(),
            Self::Template(segment) => {
                SLOW_SEARCH * segment.characters(USER_VARIABLES[0]).len().div_ceil(WORD)
            }
        }
    }
}

impl ShiftAnd {
    fn new(characters: &[Option<char>]) -> Self {
        let set = |mask: &mut [u64], position: usize| mask[position / WORD] |= 1 << (position % WORD);
        let mut wildcards = vec![0; characters.len().div_ceil(WORD)];
        for position in (0..characters.len()).filter(|position| characters[*position].is_none()) {
            set(&mut wildcards, position);
        }
        let mut masks = BTreeMap::new();
        for (position, character) in characters.iter().enumerate() {
            if let Some(character) = character {
                set(
                    masks.entry(*character).or_insert_with(|| wildcards.clone()),
                    position,
                );
            }
        }
        Self {
            length: characters.len(),
            masks,
            wildcards,
        }
    }

    fn skip_past<'t>(&self, text: &'t str) -> Option<&'t str> {
        // Bit `i` is set if the text so far ends with the segment's first `i + 1` positions.
        let mut state = vec![0_u64; self.wildcards.len()];
        let last = self.length - 1;
        let mut characters = text.chars();
        while state[last / WORD] & (1 << (last % WORD)) == 0 {
            let mask = self.masks.get(&characters.next()?).unwrap_or(&self.wildcards);
            let mut carry = 1;
            for (word, accepted) in state.iter_mut().zip(mask) {
                let shifted = (*word << 1) | carry;
                carry = *word >> (WORD - 1);
                *word = shifted & accepted;
            }
        }
        Some(characters.as_str())
    }
}
