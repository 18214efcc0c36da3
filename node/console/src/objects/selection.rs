//! The objects that an action applies to: a whole folder, or the ticked rows of a listing.
//!
//! A ticked row is a field named `item:NAME` or `folder:NAME`, relative to the parameter `prefix`. The name is
//! percent-encoded, because browsers normalize line breaks in markup.

use std::collections::BTreeMap;

use api_s3::port::{ListCursor, ListObjects, ObjectKey};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::context::ConsoleContext;
use crate::html::count;
use crate::params::Params;
use crate::problem::Problem;
use crate::progress::Progress;
use crate::store::BATCH;

/// Rows on one page of a listing.
pub(crate) const MAX_ROWS: usize = 100;
/// Objects in one action. Their keys are held in memory.
const MAX_OBJECTS: usize = 50_000;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Objects in key order, with their sizes as listed. A ticked object has none.
pub(crate) type SelectedObjects = BTreeMap<ObjectKey, Option<u64>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    /// Every object under the parameter `prefix`.
    Folder,
    Ticked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowKind {
    Object,
    Folder,
}

impl RowKind {
    fn marker(self) -> &'static str {
        match self {
            Self::Object => "item:",
            Self::Folder => "folder:",
        }
    }

    /// The name of a row's checkbox.
    pub(crate) fn field(self, name: &str) -> String {
        format!("{}{}", self.marker(), utf8_percent_encode(name, ESCAPED))
    }

    fn of_field(field: &str) -> Option<(Self, &str)> {
        [Self::Object, Self::Folder]
            .into_iter()
            .find_map(|kind| Some((kind, field.strip_prefix(kind.marker())?)))
    }
}

impl Selection {
    /// The ticked rows if there are any, and otherwise the folder.
    pub(crate) fn of(params: &Params) -> Self {
        if params.names().any(|field| RowKind::of_field(field).is_some()) {
            Self::Ticked
        } else {
            Self::Folder
        }
    }

    /// The rows with their full paths, in order.
    fn rows(self, params: &Params) -> Result<Vec<(RowKind, String)>, Problem> {
        let mut rows = match self {
            Self::Folder => vec![(RowKind::Folder, params.text("prefix"))],
            Self::Ticked => ticked(params)?,
        };
        rows.sort_by(|(_, one), (_, other)| one.cmp(other));
        Ok(rows)
    }

    /// Whether an object with this key is selected, or would be.
    pub(crate) fn covers(self, params: &Params, key: &str) -> Result<bool, Problem> {
        Ok(self.rows(params)?.iter().any(|(kind, path)| match kind {
            RowKind::Folder => key.starts_with(path),
            RowKind::Object => key == path,
        }))
    }

    /// All keys start with the parameter `prefix`.
    pub(crate) async fn objects(self, context: &ConsoleContext<'_>) -> Result<SelectedObjects, Problem> {
        let keys = self.keys_after(context, None, MAX_OBJECTS + 1).await?;
        if keys.len() > MAX_OBJECTS {
            return Err(Problem::invalid(format!(
                "This folder or selection has more than {} objects. Use its subfolders, or an S3 client.",
                count(MAX_OBJECTS as u64)
            )));
        }
        Ok(keys)
    }

    /// The keys for one step, and whether more follow. The first step also counts the total.
    pub(crate) async fn next_keys(
        self,
        context: &ConsoleContext<'_>,
        progress: &mut Progress,
    ) -> Result<(Vec<ObjectKey>, bool), Problem> {
        let keys = if let Some(after) = &progress.after {
            self.keys_after(context, Some(after), BATCH + 1).await?
        } else {
            let all = self.objects(context).await?;
            progress.total = all.len() as u64;
            all
        };
        let has_more = keys.len() > BATCH;
        Ok((keys.into_keys().take(BATCH).collect(), has_more))
    }

    /// The first keys behind `after`: at least `wanted` of them, or else all.
    async fn keys_after(
        self,
        context: &ConsoleContext<'_>,
        after: Option<&str>,
        wanted: usize,
    ) -> Result<SelectedObjects, Problem> {
        let mut keys = SelectedObjects::new();
        for (kind, path) in self.rows(&context.params)? {
            if keys.len() >= wanted {
                break;
            }
            let is_ahead = after.is_none_or(|after| path.as_str() > after);
            let within = after.filter(|after| after.starts_with(&path));
            if kind == RowKind::Folder && (is_ahead || within.is_some()) {
                add_folder(context, path, within, wanted, &mut keys).await?;
            } else if is_ahead {
                keys.insert(ObjectKey::new(path.as_str()).map_err(Problem::invalid)?, None);
            }
        }
        Ok(keys)
    }
}

/// The ticked rows with their full paths.
fn ticked(params: &Params) -> Result<Vec<(RowKind, String)>, Problem> {
    let mut rows = Vec::new();
    for (kind, encoded) in params.names().filter_map(RowKind::of_field) {
        let name = percent_decode_str(encoded)
            .decode_utf8()
            .ok()
            .filter(|name| kind == RowKind::Object || name.ends_with('/'))
            .ok_or_else(|| {
                Problem::invalid("A selected name is malformed. Reload the page and select it again.")
            })?;
        rows.push((kind, format!("{}{name}", params.get("prefix"))));
    }
    if rows.is_empty() || rows.len() > MAX_ROWS {
        return Err(Problem::invalid(format!(
            "Select 1 to {MAX_ROWS} objects or folders."
        )));
    }
    Ok(rows)
}

async fn add_folder(
    context: &ConsoleContext<'_>,
    prefix: String,
    after: Option<&str>,
    wanted: usize,
    keys: &mut SelectedObjects,
) -> Result<(), Problem> {
    let mut request = ListObjects {
        bucket: context.params.bucket_or_alias()?,
        prefix,
        delimiter: None,
        after: after.map(|key| ListCursor(key.to_owned())),
        limit: BATCH as u32,
    };
    loop {
        let page = context.store.list(request.clone()).await?;
        keys.extend(
            page.entries
                .into_iter()
                .map(|entry| (entry.key, Some(entry.size))),
        );
        request.after = page.next;
        if request.after.is_none() || keys.len() >= wanted {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{MAX_ROWS, Params, RowKind, ticked};

    #[test]
    fn names_survive_the_form() {
        for name in ["a b+c", "100%41", "line\r\nbreak", "folder:ü/"] {
            let field = RowKind::Object.field(name);
            let form = serde_urlencoded::to_string([("prefix", "f/"), (field.as_str(), "on")]).unwrap();
            let rows = ticked(&Params::parse(form.as_bytes()).unwrap()).unwrap();
            assert_eq!(rows, [(RowKind::Object, format!("f/{name}"))]);
        }
    }

    #[test]
    fn bad_selections_are_refused() {
        let many: Vec<_> = (0..=MAX_ROWS).map(|row| format!("item:{row}")).collect();
        let many = many.join("&");
        for form in ["prefix=f/", "folder:", "folder:a", "item:%25ff", many.as_str()] {
            assert!(
                ticked(&Params::parse(form.as_bytes()).unwrap()).is_err(),
                "{form}"
            );
        }
    }
}
