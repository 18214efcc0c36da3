//! Removes a rejected file's own text from its problems. A typo can move a secret into any key or value.

use crate::parse::nearest::nearest;
use crate::problem::Problem;
use crate::schema::ROOT;

const OMITTED: &str = "<omitted>";

impl Problem {
    /// For a node's log and status: without quoted values, and without keys that resemble no known one.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut message = self.message.clone();
        if let Some((first, last)) = message.find('"').zip(message.rfind('"')) {
            message.replace_range(first..=last, OMITTED);
        }
        let keys = self.path.split_terminator('.').map(|key| {
            let name = key.split('[').next().unwrap_or_default();
            if nearest(name, ROOT).is_some() {
                key
            } else {
                OMITTED
            }
        });
        Self {
            path: Vec::from_iter(keys).join("."),
            message,
            layer: self.layer.clone(),
        }
    }
}
