//! CORS rules as the fields of a form.

use super::{Cors, Rule};
use crate::documents::{Invalid, RuleEdit};

/// A CORS rule without its id, which an edit keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CorsFields {
    /// `AllowedOrigin`.
    pub origins: Vec<String>,
    /// `AllowedMethod`.
    pub methods: Vec<String>,
    /// `AllowedHeader`.
    pub headers: Vec<String>,
    /// `ExposeHeader`.
    pub exposed: Vec<String>,
    /// `MaxAgeSeconds`.
    pub max_age: Option<u32>,
}

impl CorsFields {
    fn of(rule: &Rule) -> Self {
        Self {
            origins: rule.allowed_origin.clone(),
            methods: rule.allowed_method.clone(),
            headers: rule.allowed_header.clone(),
            exposed: rule.expose_header.clone(),
            max_age: rule.max_age_seconds,
        }
    }

    fn fill(&self, rule: &mut Rule) {
        rule.allowed_origin.clone_from(&self.origins);
        rule.allowed_method.clone_from(&self.methods);
        rule.allowed_header.clone_from(&self.headers);
        rule.expose_header.clone_from(&self.exposed);
        rule.max_age_seconds = self.max_age;
    }
}

impl Cors {
    /// The editable part of each rule, in order.
    pub fn fields(&self) -> Vec<CorsFields> {
        self.rules.iter().map(CorsFields::of).collect()
    }

    /// The validated document after an edit. A document without rules is the empty text.
    pub fn edited(stored: &str, edit: &RuleEdit<CorsFields>) -> Result<String, Invalid> {
        let mut rules = match stored {
            "" => Vec::new(),
            _ => Self::parse(stored)?.rules,
        };
        edit.apply(&mut rules, CorsFields::fill)?;
        if rules.is_empty() {
            return Ok(String::new());
        }
        let text = Self { rules }.document();
        Ok(Self::parse(&text)?.document())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_keeps_the_id() {
        let stored = "<CORSConfiguration><CORSRule><ID>app</ID><AllowedMethod>GET</AllowedMethod>\
            <AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>";
        let mut fields = Cors::parse(stored).unwrap().fields().remove(0);
        fields.max_age = Some(60);
        let edited = Cors::edited(stored, &RuleEdit::Replace(0, fields.clone())).unwrap();
        assert!(edited.contains("<ID>app</ID>"));
        assert_eq!(Cors::parse(&edited).unwrap().fields(), [fields]);
    }
}
