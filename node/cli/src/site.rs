//! `holdfast admin cluster site`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use api_admin::AdminConnection;
use api_admin::proto::sites_client::SitesClient;
use api_admin::proto::{SiteOptions, SitePairing, SiteStatus};
use clap::{Args, Subcommand};
use node_common::human::printable;
use node_config::parse_duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

use crate::follow::retried;
use crate::table::{moment, table, text};
use crate::{AdminError, OutputFormat, consent};

const POLL: Duration = Duration::from_millis(500);
const MAX_FILE_BYTES: u64 = 64 << 10;
const FAIL_OVER: &str = "make the other site stop serving clients, even if it is healthy, and accept writes here without \
                         its unsent changes";

#[derive(Subcommand)]
pub(crate) enum SiteCommand {
    /// At the standby, print a token for `pair`. It is a secret, and works once within an hour.
    Invite {
        #[command(flatten)]
        site: SiteArgs,
        /// Let the standby buckets of bucket pairs, or of an ended site pair, join.
        #[arg(long)]
        convert: bool,
    },
    /// At the primary, start sending all users and buckets to the site that issued the token.
    Pair {
        #[command(flatten)]
        site: SiteArgs,
        /// A file with the token; `-` for standard input.
        #[arg(long, value_name = "FILE")]
        token_file: PathBuf,
        /// A bucket to leave out, or a prefix followed by `*`. Can be repeated.
        #[arg(long, value_name = "BUCKET")]
        exclude: Vec<String>,
        /// Only show the preview.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show both roles and each bucket. Exits with 1 if there is a problem.
    Status,
    /// Compare both sites, and hand over. Writes stop while the queue drains, and resume after --timeout.
    Demote {
        /// Become a standby at once, without a handover.
        #[arg(long)]
        force: bool,
        /// Hand over although SSE-C objects stay at this site. The other site serves their earlier versions, or none.
        #[arg(long, conflicts_with = "force")]
        leave_sse_c: bool,
        /// How long to wait for the comparison, while clients write.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
        wait: Duration,
    },
    /// Accept writes, once the other site has handed over.
    Promote {
        /// Fail over at once, and pause lifecycle rules. The other site stops serving clients.
        #[arg(long)]
        force: bool,
        /// How long to wait for the handover.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
        wait: Duration,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Settle what differs after a restore or a fail-over.
    Resolve {
        /// Whose users and bucket settings stay. Run this at the other site.
        #[arg(long, value_parser = ["primary", "standby"], required_unless_present = "versions")]
        catalog: Option<String>,
        /// At the standby: what to do with the versions that only it has.
        #[arg(long, value_parser = ["keep", "discard"])]
        versions: Option<String>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// End the pair at this site. Users, buckets and history stay, and a standby becomes writable.
    Unpair {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Args)]
pub(crate) struct SiteArgs {
    /// This site's S3 URL, as the other site reaches it.
    #[arg(long, value_name = "URL")]
    endpoint: String,
    /// The CA of that URL. Defaults to the cluster's if S3 uses the certificate from `init`, and otherwise to the public ones.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// How long this site, as the standby, keeps what the primary removes; 7d for a new pair.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    history: Option<Duration>,
}

impl SiteArgs {
    fn request(self) -> Result<SitePairing, AdminError> {
        let request = SitePairing {
            endpoint: self.endpoint,
            authorities: self.ca_file.as_deref().map(read).transpose()?,
            history_ms: self.history.map(|window| window.as_millis() as u64),
            ..SitePairing::default()
        };
        Ok(request)
    }
}

impl SiteCommand {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        timeout: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut client = SitesClient::new(node.channel());
        let mut options = SiteOptions {
            timeout_ms: timeout.as_millis() as u64,
            ..SiteOptions::default()
        };
        let status = match self {
            Self::Invite { site, convert } => {
                let mut request = site.request()?;
                request.convert = convert;
                let invitation = client.invite_site(request).await?.into_inner();
                return form.write(&invitation, |invitation| invitation.token.clone());
            }
            Self::Pair {
                site,
                token_file,
                exclude,
                dry_run,
                yes,
            } => {
                let mut request = site.request()?;
                request.token = read(&token_file)?;
                request.excluded = exclude;
                if !yes && !dry_run {
                    request.dry_run = true;
                    let preview = client.pair_site(request.clone()).await?.into_inner();
                    eprintln!("{}", printable(&show(&preview)));
                    consent::obtain("send these buckets and all users' secrets to that site").await?;
                }
                request.dry_run = dry_run;
                client.pair_site(request).await?.into_inner()
            }
            Self::Status => {
                let status = client.get_site(options).await?.into_inner();
                form.write(&status, show)?;
                let healthy = status.problems.is_empty().then_some(());
                return healthy.ok_or_else(|| AdminError::other(failure_of(&status)));
            }
            Self::Demote {
                force,
                leave_sse_c,
                wait,
            } => {
                options.leave_sse_c = leave_sse_c;
                options.force = force;
                repeat(options, wait, async |step| client.demote_site(step).await).await?
            }
            Self::Promote { force: true, yes, .. } => {
                if !yes {
                    consent::obtain(FAIL_OVER).await?;
                }
                options.force = true;
                node_cluster::warnings::print(client.promote_site(options).await?)
            }
            Self::Promote { wait, .. } => {
                repeat(options, wait, async |step| client.promote_site(step).await).await?
            }
            Self::Resolve {
                catalog,
                versions,
                yes,
            } => {
                if catalog.is_some() {
                    eprintln!(
                        "holdfast: warning: where this site has changed the rights of a user or bucket, both sites keep only the rights that both give; grant the others again at the primary"
                    );
                }
                let mut preview = options.clone();
                preview.preview_catalog.clone_from(&catalog);
                // This lists every version at both sites, which is worth it only before a question.
                preview.preview_discard = !yes && versions.as_deref() == Some("discard");
                if catalog.is_some() || preview.preview_discard {
                    for loss in client.resolve_site(preview).await?.into_inner().warnings {
                        eprintln!("  {}", printable(&loss));
                    }
                }
                if !yes {
                    consent::obtain("settle all such differences this way").await?;
                }
                options.catalog = catalog;
                options.versions = versions;
                client.resolve_site(options).await?.into_inner()
            }
            Self::Unpair { yes } => {
                if !yes {
                    consent::obtain("stop all replication between the sites").await?;
                }
                client.unpair_site(options).await?.into_inner()
            }
        };
        form.write(&status, show)
    }
}

/// Repeats a step until it waits for nothing.
async fn repeat(
    mut options: SiteOptions,
    limit: Duration,
    mut step: impl AsyncFnMut(SiteOptions) -> Result<Response<SiteStatus>, Status>,
) -> Result<SiteStatus, AdminError> {
    let began = Instant::now();
    let mut shown = String::new();
    loop {
        let status = retried(async || step(options.clone()).await).await?;
        let Some(why) = status.waiting_for.as_deref().map(printable) else {
            return Ok(status);
        };
        if began.elapsed() >= limit {
            return Err(AdminError::Other(format!("not switched within --wait: {why}")));
        }
        if why != shown {
            eprintln!("holdfast: waiting: {why}");
            shown = why;
        }
        options.is_comparing = status.is_comparing;
        sleep(POLL).await;
    }
}

fn read(path: &Path) -> Result<String, AdminError> {
    crate::targets::read_input(path, MAX_FILE_BYTES)
        .map_err(|error| AdminError::Other(format!("cannot read {}: {error}", path.display())))
}

fn failure_of(status: &SiteStatus) -> &'static str {
    if status.other_endpoint.is_empty() {
        "there is no site pair to check"
    } else {
        "the site pair has problems"
    }
}

fn show(status: &SiteStatus) -> String {
    let mut lines = vec![format!("this site:  {}", status.role)];
    if !status.other_endpoint.is_empty() {
        let role = status.other_role.as_deref().unwrap_or_default();
        lines.push(format!("other site: {} {role}\n", status.other_endpoint));
        let mut rows = table(&["BUCKET", ">UNSENT", "COMPARED", "COMPLETE UNTIL", "NOT COVERED"]);
        let time = |millis: Option<u64>| millis.map_or_else(|| "-".to_owned(), moment);
        for bucket in &status.buckets {
            rows.add_row([
                bucket.bucket.clone(),
                bucket.pending.to_string(),
                time(bucket.compared_ms),
                time(bucket.complete_until_ms),
                bucket.uncovered.clone().unwrap_or_default(),
            ]);
        }
        // Only the sending site compares.
        if matches!(status.role.as_str(), "standby" | "fenced")
            && let Some(compared) = rows.column_mut(2)
        {
            compared.set_constraint(comfy_table::ColumnConstraint::Hidden);
        }
        lines.push(text(&rows));
    }
    lines.extend(status.warnings.iter().map(|what| format!("warning: {what}")));
    lines.extend(status.problems.iter().map(|what| format!("problem: {what}")));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pair_has_problems() {
        let paired = SiteStatus {
            other_endpoint: "https://other.test".to_owned(),
            ..SiteStatus::default()
        };
        assert_eq!(failure_of(&paired), "the site pair has problems");
        assert_eq!(
            failure_of(&SiteStatus::default()),
            "there is no site pair to check"
        );
    }

    #[test]
    fn only_a_sender_shows_comparisons() {
        for (role, is_shown) in [("primary", true), ("standby", false), ("fenced", false)] {
            let status = SiteStatus {
                role: role.to_owned(),
                other_endpoint: "https://other.test".to_owned(),
                ..SiteStatus::default()
            };
            assert_eq!(show(&status).contains("COMPARED"), is_shown);
            assert!(show(&status).contains("COMPLETE UNTIL"));
        }
    }
}
