//! Requests and commands at either of two sites.

use super::super::node::{Response, elements};
use super::super::world::World;
use super::access::User;
use super::excuses;
use super::requests::{self, PATIENCE, Pending, fail, retry, write_line};
use super::worlds::PLAIN;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Site {
    /// The cluster with the faults. It is the primary between actions.
    First,
    Second,
}

impl Site {
    pub(super) fn other(self) -> Self {
        match self {
            Self::First => Self::Second,
            Self::Second => Self::First,
        }
    }

    /// Directs the requests of `call` to this site.
    pub(super) fn with<T>(self, world: &mut World, call: impl FnOnce(&World) -> T) -> T {
        match self {
            Self::First => call(world),
            Self::Second => world.at_standby(call),
        }
    }

    /// One attempt. `None` if it is worth a retry.
    pub(super) fn send(self, world: &mut World, line: &str, body: &[u8]) -> Option<Response> {
        if self == Self::First {
            return requests::send(world, line, &[], body);
        }
        let mut pending = world.at_standby(|world| Pending::begin(world, 0, line, &[], body));
        pending.label += " of the second site";
        pending.finish(world).filter(|response| response.status < 500)
    }

    pub(super) fn get(self, world: &mut World, target: &str) -> Response {
        let line = format!("GET {target}");
        retry(world, PATIENCE, |world| self.send(world, &line, b"")).unwrap_or_else(|| {
            fail(
                world,
                1,
                "a site cannot serve a read",
                &format!("{self:?}: {line}"),
            )
        })
    }

    /// Retries a change that must succeed, and that the oracle does not follow.
    pub(super) fn insist(self, world: &mut World, line: &str, body: &[u8]) -> Response {
        if self == Self::First {
            return requests::insist(world, line, &[], body);
        }
        retry(world, PATIENCE, |world| self.send(world, line, body))
            .filter(|response| response.status < 300)
            .unwrap_or_else(|| fail(world, 4, "the second site refuses a change", line))
    }

    /// Retries a PUT or, without a body, a DELETE, which must succeed.
    pub(super) fn write(self, world: &mut World, target: &str, body: Option<&[u8]>) -> Response {
        if self == Self::First {
            return requests::write(world, target, &[], body);
        }
        let response = self.insist(world, &write_line(target, body), body.unwrap_or_default());
        world.timed.oracle.set(target, body);
        response
    }

    /// The request target of each `Version` or `DeleteMarker` under a prefix.
    pub(super) fn list(self, world: &mut World, bucket: &str, prefix: &str, kind: &str) -> Vec<String> {
        let listing = self.get(world, &format!("/{bucket}?prefix={prefix}&versions"));
        assert!(matches!(listing.status, 200 | 404), "{listing:?}");
        let target = |entry: &String| {
            let key = elements(entry, "Key").remove(0);
            let id = elements(entry, "VersionId").remove(0);
            format!("/{bucket}/{key}?versionId={id}")
        };
        elements(listing.text(), kind).iter().map(target).collect()
    }

    /// The status of a listing with the user's key.
    pub(super) fn status_for(self, world: &mut World, user: &User) -> Option<u16> {
        let key = (user.key.as_str(), user.secret.as_str());
        let line = format!("GET /{PLAIN}");
        retry(world, PATIENCE, |world| {
            let status = self.with(world, |world| world.node().send(key, &line, &[], b"").status);
            (status < 500).then_some(status)
        })
    }

    /// Returns the JSON output.
    pub(super) fn admin(self, world: &mut World, words: &str) -> Result<serde_json::Value, String> {
        if self == Self::First {
            return requests::admin(world, words);
        }
        world.note(&format!("admin at the second site: {words}"));
        let folder = world.path("standby-data");
        let line = format!("holdfast admin --json --data-dir {} {words}", folder.display());
        let output = crate::cli::captured::run(&line).inspect_err(|error| world.note(error))?;
        Ok(serde_json::from_str(&output).unwrap_or_default())
    }

    /// The report of `site status` whatever its exit code, or else the error as a string. Not in the journal.
    pub(super) fn status(self, world: &mut World) -> serde_json::Value {
        let folder = match self {
            Self::First => {
                let Some(node) = requests::any_node(world) else {
                    return "no node serves".into();
                };
                world.own_path("data", node)
            }
            Self::Second => world.path("standby-data"),
        };
        let line = format!(
            "holdfast admin --json --data-dir {} site status",
            folder.display()
        );
        let (Ok((_, text)) | Err(text)) = crate::cli::captured::run_with_code(&line);
        // The error follows the report.
        let report = serde_json::Deserializer::from_str(&text)
            .into_iter::<serde_json::Value>()
            .next();
        report.and_then(Result::ok).unwrap_or_else(|| text.into())
    }

    /// Repeats a command until it exits with 0.
    #[track_caller]
    pub(super) fn require(self, world: &mut World, words: &str) -> serde_json::Value {
        let mut refusal = String::new();
        let output = retry(world, PATIENCE, |world| {
            self.admin(world, words)
                .inspect_err(|_| excuses::retried_command())
                .map_err(|error| refusal = error)
                .ok()
        });
        let Some(output) = output else {
            let detail = format!("{self:?}: {words}: {refusal}");
            fail(world, 5, "a command for two sites keeps failing", &detail);
        };
        output
    }
}
