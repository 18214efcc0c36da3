//! A change to one rule of a document, which leaves the other rules as they are.

use super::{Invalid, invalid};
use crate::code::ErrorCode;

/// A change to a list of rules. Positions start at 0.
#[derive(Debug)]
pub enum RuleEdit<T> {
    /// Adds a rule.
    Add(T),
    /// Replaces the rule at a position.
    Replace(usize, T),
    /// Removes the rule at a position.
    Remove(usize),
}

impl<T> RuleEdit<T> {
    /// `fill` writes the fields into a new or an existing rule.
    pub(super) fn apply<R: Default>(
        &self,
        rules: &mut Vec<R>,
        fill: impl FnOnce(&T, &mut R),
    ) -> Result<(), Invalid> {
        match self {
            Self::Replace(index, _) | Self::Remove(index) if *index >= rules.len() => {
                return invalid(
                    ErrorCode::InvalidArgument,
                    "This rule no longer exists. Reload the page.",
                );
            }
            Self::Add(fields) => {
                let mut rule = R::default();
                fill(fields, &mut rule);
                rules.push(rule);
            }
            Self::Replace(index, fields) => fill(fields, &mut rules[*index]),
            Self::Remove(index) => {
                rules.remove(*index);
            }
        }
        Ok(())
    }
}
