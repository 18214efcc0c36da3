//! The rows of the console: the requests of a browser that is logged in as the admin, without rendering.

use std::time::Duration;

use cluster_tests_kit::sigv4::target;
use serde_json::Value;

use super::Content;
use super::admin::{SNAPSHOT, USER};
use super::s3::{self, OBJECTS, Tree, folder, tree_key};
use super::site::Site;
use super::timings::{Timed, Timings};
use crate::cluster::HOST;
use crate::cluster::http::{HttpClient, Response, header};
use crate::suite::SuiteError;

/// The start of the rows that load a page.
pub(super) const PAGE: &str = "Console: page";
pub(super) const DELETED_FOLDER: usize = 50;
const CLUSTER_PAGES: [&str; 11] = [
    "",
    "buckets",
    "backends",
    "users",
    "groups",
    "roles",
    "encryption",
    "jobs",
    "transfers",
    "settings",
    "logs",
];
const FORM: &str = "application/x-www-form-urlencoded";

type Fields<'a> = &'a [(&'a str, &'a str)];

pub(super) struct Console {
    http: HttpClient,
    /// Header lines with the cookie and the CSRF token.
    session: String,
}

impl Console {
    pub(super) fn log_in(site: &Site) -> Result<Self, SuiteError> {
        let missing = |name: &str| SuiteError::Invalid(format!("the console's login gave no {name}"));
        let mut console = Self {
            http: HttpClient::new(site.s3().address),
            session: String::new(),
        };
        let password = site
            .cluster
            .console_password()
            .ok_or_else(|| missing("password"))?;
        let form = encode(&[("access_key", "admin"), ("secret_key", password.as_str())]);
        let redirect = console.exchange("POST", "/ui/login", FORM, form.as_bytes())?;
        let cookie = header(&redirect.head, "set-cookie").and_then(|value| value.split(';').next());
        console.session = format!("Cookie: {}\r\n", cookie.ok_or_else(|| missing("cookie"))?);
        let page = console.get("buckets", &[])?.text();
        let rest = page
            .split_once("name=\"csrf-token\" content=\"")
            .map(|(_, rest)| rest);
        let token = rest.and_then(|rest| rest.split('"').next());
        console.session += &format!(
            "X-CSRF-Token: {}\r\n",
            token.ok_or_else(|| missing("CSRF token"))?
        );
        Ok(console)
    }

    pub(super) fn time_objects(&self, content: &Content, timings: &mut Timings) {
        let Content { size, bytes } = content;
        let data = |run: usize| {
            let key = s3::key(content, "console", run);
            target("/ui/data", &[("bucket", OBJECTS), ("key", key.as_str())])
        };
        let uploaded = timings.repeat("Console: upload", size, |run| {
            Ok(self
                .send("PUT", &data(run), "application/octet-stream", bytes)?
                .took)
        });
        timings.repeat_at_most(uploaded, "Console: download", size, |run| {
            let response = self.send("GET", &data(run), FORM, b"")?;
            if response.body != *bytes {
                return Err(SuiteError::Invalid(
                    "the console returned the wrong bytes".to_owned(),
                ));
            }
            Ok(response.took)
        });
        timings.repeat_at_most(uploaded, "Console: download as ZIP, repeated", size, |run| {
            let key = s3::key(content, "console", run);
            self.download_zip(&[("bucket", OBJECTS), ("prefix", key.as_str())], bytes.len())
        });
    }

    pub(super) fn time_pages(&self, tree: &Tree, timings: &mut Timings) {
        let mut time = |title: &str, page: &str, query: Fields<'_>| {
            timings.repeat(&format!("{PAGE} {title}"), &tree.size, |_| {
                Ok(self.get(page, query)?.took)
            });
        };
        for page in CLUSTER_PAGES {
            time(if page.is_empty() { "overview" } else { page }, page, &[]);
        }
        let bucket = ("bucket", tree.bucket.bucket.as_str());
        for page in ["properties", "history", "changes"] {
            time(page, page, &[bucket]);
        }
        let top = ("prefix", "tree/");
        let first_folder = folder(0);
        let key = tree_key(0);
        time("of 100 folders", "browse", &[bucket, top]);
        time(
            "of a folder",
            "browse",
            &[bucket, ("prefix", first_folder.as_str())],
        );
        time("of all keys", "browse", &[bucket, ("flat", "on")]);
        time("of versions", "browse", &[bucket, top, ("versions", "on")]);
        time("of a snapshot", "past", &[bucket, top, ("snapshot", SNAPSHOT)]);
        time("of an object", "object", &[bucket, ("key", key.as_str())]);
        time(
            "access check",
            "explain",
            &[bucket, ("user", USER), ("permission", "ListBucket")],
        );
    }

    /// Leaves [`DELETED_FOLDER`] empty.
    pub(super) fn time_folders(&self, tree: &Tree, timings: &mut Timings) {
        let name = tree.bucket.bucket.as_str();
        let path = folder(DELETED_FOLDER);
        let selection = [("bucket", name), ("prefix", path.as_str())];
        let size = format!("{} keys", tree.per_folder());
        timings.once("Console: download a folder", &size, || {
            self.download_zip(&selection, tree.per_folder() * s3::FILLER_BYTES)
        });
        timings.once("Console: copy a folder", &size, || {
            let fields = [selection, [("to_bucket", name), ("to", "copy/")]].concat();
            let took = self.run_steps("copy", &fields)?;
            tree.bucket.list("copy/", tree.per_folder())?;
            Ok(took)
        });
        timings.once("Console: delete a folder", &size, || {
            let took = self.run_steps("delete-folder", &selection)?;
            tree.bucket.list(&path, 0)?;
            Ok(took)
        });
        timings.repeat("Console: preview a restore", &tree.size, |_| {
            Ok(self
                .post("plan-restore", &[("bucket", name), ("snapshot", SNAPSHOT)])?
                .took)
        });
    }

    /// The selected objects have `length` bytes in all, which do not compress.
    fn download_zip(&self, selection: Fields<'_>, length: usize) -> Timed {
        let archive = self.get("zip", selection)?;
        if archive.body.len() < length {
            return Err(SuiteError::Invalid("the ZIP file is too short".to_owned()));
        }
        Ok(archive.took)
    }

    /// Posts an action again with the fields of `next`, until a response has none.
    fn run_steps(&self, action: &str, fields: Fields<'_>) -> Timed {
        let mut took = Duration::ZERO;
        let mut next: Vec<(String, String)> = Vec::new();
        loop {
            let mut form = fields.to_vec();
            form.extend(next.iter().map(|(name, value)| (name.as_str(), value.as_str())));
            let response = self.post(action, &form)?;
            took += response.took;
            let mut done: Value = serde_json::from_slice(&response.body).map_err(std::io::Error::from)?;
            if done["next"].is_null() {
                return Ok(took);
            }
            next = serde_json::from_value(done["next"].take()).map_err(std::io::Error::from)?;
        }
    }

    fn get(&self, page: &str, query: Fields<'_>) -> Result<Response, SuiteError> {
        self.send("GET", &target(&format!("/ui/{page}"), query), FORM, b"")
    }

    fn post(&self, action: &str, fields: Fields<'_>) -> Result<Response, SuiteError> {
        self.send("POST", &format!("/ui/{action}"), FORM, encode(fields).as_bytes())
    }

    /// Fails unless the status is 2xx.
    fn send(&self, method: &str, target: &str, kind: &str, body: &[u8]) -> Result<Response, SuiteError> {
        let response = self.exchange(method, target, kind, body)?;
        match response.failure() {
            Some(failure) => Err(SuiteError::Invalid(format!(
                "{method} {target} returned {failure}"
            ))),
            None => Ok(response),
        }
    }

    fn exchange(&self, method: &str, target: &str, kind: &str, body: &[u8]) -> Result<Response, SuiteError> {
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: {HOST}\r\n{}Content-Type: {kind}\r\nContent-Length: {}\r\n\r\n",
            self.session,
            body.len()
        );
        Ok(self.http.exchange(&head, body)?)
    }
}

fn encode(fields: Fields<'_>) -> String {
    target("", fields).trim_start_matches('?').to_owned()
}
