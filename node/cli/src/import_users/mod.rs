//! `holdfast admin access users import`.

mod export;

use std::fs::File;
use std::path::PathBuf;

use api_admin::AdminConnection;
use api_admin::proto::ImportedUser;
use api_admin::proto::accounts_client::AccountsClient;
use clap::Args;
use export::Export;
use node_cluster::warnings;
use node_common::human::list_or;

use crate::table::{table, text};
use crate::{AdminError, OutputFormat, left_out};

/// Where the same statements give other responses than in MinIO.
const DIFFERENCES: &str = "\
for users with rights by policy, these requests differ from MinIO:
  narrower: an upload or copy with tags also needs s3:PutObjectTagging
  narrower: a Deny of s3:ListBucket or s3:ListBucketVersions refuses version listings
  narrower: a Deny of an action on versions, such as s3:GetObjectVersionTagging, takes effect
  narrower: a copy to where the user may read tags needs s3:GetObjectTagging on a source with tags
  narrower: s3:* changes no ACL; as in MinIO, an upload with public-read is stored privately
  wider: GetObjectAttributes needs only s3:GetObject
  wider: HeadBucket and GetBucketLocation need either s3:ListBucket or s3:GetBucketLocation
  other: with s3:ListBucket but not s3:GetObject, a missing key is 404 instead of 403
  other: ListBuckets is always allowed, and shows only buckets that its grants or named policies name";

#[derive(Args)]
pub(crate) struct ImportUsersArgs {
    /// The ZIP file from `mc admin cluster iam export`, at most 32 MiB.
    file: PathBuf,
    /// The name of MinIO's root user, to import its service accounts too.
    #[arg(long, value_name = "NAME")]
    root_user: Option<String>,
    /// Only show what would be imported.
    #[arg(long)]
    dry_run: bool,
}

impl ImportUsersArgs {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let export = File::open(&self.file)
            .map_err(|error| error.to_string())
            .and_then(Export::read);
        let export = export.map_err(|why| {
            let file = self.file.display();
            AdminError::Other(format!(
                "cannot read {file}: {why}; pass the file from `mc admin cluster iam export`"
            ))
        })?;
        let mut client = AccountsClient::new(node.channel());
        let mut users = Vec::new();
        for (name, request) in export.users(self.root_user.as_deref()) {
            users.push(match request {
                Ok(mut request) => {
                    request.dry_run = self.dry_run;
                    match client.import_user(request).await {
                        Ok(response) => warnings::print(response),
                        Err(status) => refused(name, left_out::reason(status)?),
                    }
                }
                Err(why) => refused(name, why),
            });
        }
        let omissions: Vec<_> = users
            .iter()
            .flat_map(|user| left_out::lines(&user.name, &user.left_out))
            .collect();
        form.write(&users, |users| show(users) + &left_out::show(&omissions))?;
        eprintln!(
            "holdfast: imported users do not own the existing buckets, so they cannot delete them, change their policy or Object Lock, or bypass governance retention"
        );
        eprintln!(
            "holdfast: unlike in MinIO, a user who creates a bucket owns it, and has every right to it without an Allow; to end that, run `holdfast admin buckets set-owner BUCKET operator`"
        );
        let unused = export.unused(&users);
        if !unused.is_empty() {
            eprintln!("holdfast: these groups and policies are not created: {unused:?}");
        }
        if users
            .iter()
            .any(|user| !user.policy_buckets.is_empty() || !user.policies.is_empty())
        {
            eprintln!("holdfast: {DIFFERENCES}");
        }
        if users.iter().any(|user| !user.buckets.is_empty()) {
            eprintln!(
                "holdfast: warning: MinIO ignores the ACL public-read on an upload, but here a user who is granted the bucket publishes the object with it; to prevent that, run `holdfast admin buckets block-public-access BUCKET`"
            );
        }
        left_out::check(&omissions, self.dry_run)
    }
}

fn refused(name: String, why: String) -> ImportedUser {
    let mut user = ImportedUser {
        name,
        state: left_out::REFUSED.to_owned(),
        ..ImportedUser::default()
    };
    user.left_out.push(why);
    user
}

fn show(users: &[ImportedUser]) -> String {
    let mut table = table(&[
        "USER",
        "STATE",
        "ACCESS KEYS",
        "BUCKETS",
        "BY BUCKET POLICY",
        "GROUPS",
        "POLICIES",
    ]);
    for user in users {
        table.add_row([
            user.name.escape_debug().to_string(),
            format!("{}{}", user.state, if user.disabled { ", disabled" } else { "" }),
            list_or(&user.keys, "-"),
            list_or(&user.buckets, "-"),
            list_or(&user.policy_buckets, "-"),
            list_or(&user.groups, "-"),
            list_or(&user.policies, "-"),
        ]);
    }
    text(&table)
}
