//! `holdfast admin access issuers`.

use std::path::{Path, PathBuf};

use api_admin::AdminConnection;
use api_admin::proto::sign_on_client::SignOnClient;
use api_admin::proto::{GetSignOnRequest, SignOnChange, SignOnIssuer};
use clap::{Args, Subcommand};
use node_cluster::warnings;
use serde_json::json;

use super::{change, named, set_disabled};
use crate::table::{table, text};
use crate::{AdminError, OutputFormat};

const MAX_SECRET_BYTES: u64 = 4096;

#[derive(Subcommand)]
pub(crate) enum IssuersCommand {
    /// List issuers.
    List,
    /// Add an issuer. Requires --url, and --client-id or --audience. Its tokens have no access until `roles add`.
    Add(Box<IssuerArgs>),
    /// Change an issuer. Options that are omitted keep their value.
    Set(Box<IssuerArgs>),
    /// Reject an issuer's tokens, and end the sessions of its roles.
    Disable {
        /// Name of the issuer.
        name: String,
    },
    /// Accept a disabled issuer's tokens again.
    Enable {
        /// Name of the issuer.
        name: String,
    },
    /// Remove an issuer that has no roles.
    Remove {
        /// Name of the issuer.
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct IssuerArgs {
    /// Issuer name: 1 to 64 letters, digits, dots, hyphens and underscores.
    name: String,
    /// The exact `iss` claim of its tokens.
    #[arg(long)]
    url: Option<String>,
    /// Its name on the login page.
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// An `aud` claim that STS accepts. Can be repeated. Defaults to the client ID.
    #[arg(long)]
    audience: Option<Vec<String>>,
    /// The console's client ID. Without one, the login page does not offer this issuer.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Read the console's client secret from this file.
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// The console's public URL followed by /callback.
    #[arg(long, value_name = "URL")]
    redirect_url: Option<String>,
    /// The scopes that the console requests in addition to `openid`, separated by commas.
    #[arg(long, value_delimiter = ',')]
    scope: Option<Vec<String>>,
    /// The URL of its key set, instead of the discovered one.
    #[arg(long, value_name = "URL")]
    jwks_url: Option<String>,
    /// The URL at which the nodes reach it, if that is not its public URL.
    #[arg(long, value_name = "URL")]
    internal_url: Option<String>,
    /// The path, on every node, of a PEM file with the CA of its certificate.
    #[arg(long, value_name = "PATH")]
    ca_file: Option<String>,
    /// Restore the default of a key of `oidc.issuers`, such as `client_secret`. Can be repeated.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
}

impl IssuerArgs {
    fn into_change(self) -> Result<SignOnChange, AdminError> {
        let secret = self.client_secret_file.as_deref().map(read_secret).transpose()?;
        let options = json!({
            "url": self.url,
            "display_name": self.display_name,
            "audiences": self.audience,
            "client_id": self.client_id,
            "client_secret": secret,
            "redirect_url": self.redirect_url,
            "scopes": self.scope,
            "jwks_url": self.jwks_url,
            "internal_url": self.internal_url,
            "ca_file": self.ca_file,
        });
        change(self.name, options, &self.unset)
    }
}

fn read_secret(path: &Path) -> Result<String, AdminError> {
    let shown = path.display();
    let content = node_config::read_text(path, MAX_SECRET_BYTES)
        .map_err(|error| AdminError::Other(format!("cannot read the client secret from {shown}: {error}")))?;
    Ok(content.trim().to_owned())
}

impl IssuersCommand {
    pub(crate) async fn at(self, node: &AdminConnection, form: OutputFormat) -> Result<(), AdminError> {
        let mut client = SignOnClient::new(node.channel());
        let (issuer, done) = match self {
            Self::List => {
                let settings = client.get_sign_on(GetSignOnRequest::default()).await?;
                return form.write(&settings.get_ref().issuers, |issuers| show(issuers));
            }
            Self::Add(arguments) => (client.add_issuer(arguments.into_change()?).await?, "added"),
            Self::Set(arguments) => (client.update_issuer(arguments.into_change()?).await?, "updated"),
            Self::Disable { name } => (client.update_issuer(set_disabled(name, true)?).await?, "disabled"),
            Self::Enable { name } => (client.update_issuer(set_disabled(name, false)?).await?, "enabled"),
            Self::Remove { name } => (client.remove_issuer(named(name)).await?, "removed"),
        };
        form.write(&warnings::print(issuer), |issuer| {
            format!("{done} issuer {}", issuer.name)
        })
    }
}

fn show(issuers: &[SignOnIssuer]) -> String {
    let mut table = table(&["ISSUER", "STATUS", "URL", "AUDIENCES", "CONSOLE CLIENT"]);
    for issuer in issuers {
        let status = if issuer.disabled { "disabled" } else { "active" };
        table.add_row([
            issuer.name.clone(),
            status.to_owned(),
            issuer.url.clone(),
            issuer.audiences.join(", "),
            issuer.client_id.as_deref().unwrap_or("none").to_owned(),
        ]);
    }
    text(&table)
}
