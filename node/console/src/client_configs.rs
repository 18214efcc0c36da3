//! Ready configurations for S3 clients.

use maud::{Html, html};
use node_common::human::shell_word;

use crate::context::ConsoleContext;
use crate::html::{code_block, prose};
use crate::login::no_host;
use crate::problem::Problem;

const PRIVATE_CA: &str = "If a client does not trust the certificate, ask your operator for its CA: `ca.crt`, in a \
    cluster from `holdfast init`. Name the file in `AWS_CA_BUNDLE` or in the profile's `ca_bundle`. For rclone, name \
    it in `RCLONE_CA_CERT` and unset `AWS_CA_BUNDLE`. For mc, copy it to `~/.mc/certs/CAs`.";

/// Where S3 clients connect.
pub(crate) struct Endpoint {
    pub(crate) url: String,
    pub(crate) region: String,
}

/// The credentials that S3 clients sign with.
pub(crate) struct ClientKey<'a> {
    pub(crate) id: &'a str,
    pub(crate) secret: &'a str,
    pub(crate) token: Option<&'a str>,
}

impl Endpoint {
    /// The console's own origin or, if the console has its own listener, the S3 port of the same host.
    pub(crate) fn of(context: &ConsoleContext<'_>) -> Result<Self, Problem> {
        let console = context.console;

        let host = context.host.as_ref().ok_or_else(no_host)?;
        let url = if console.config().listen_addr.is_some() {
            let config = console.services.config()?.lock();
            let server = &config.node.server;
            let scheme = if server.tls.is_some() { "https" } else { "http" };
            format!("{scheme}://{}:{}", host.host(), server.listen_addr.port)
        } else {
            console.origin(context.client, host)
        };
        let (_, settings) = console.services.settings()?;
        let region = settings.region.unwrap_or_else(|| "us-east-1".to_owned());
        Ok(Self { url, region })
    }

    pub(crate) fn configs(&self, key: &ClientKey<'_>) -> Html {
        html! {
            div.stack {
                details open { summary { "Environment, for aws-cli and the AWS SDKs" } (code_block("Shell", &self.shell(key))) }
                details { summary { "AWS profile" } (code_block("~/.aws/config", &self.profile(key))) }
                details { summary { "rclone" } (code_block("rclone.conf", &self.rclone(key))) }
                details { summary { "MinIO client" } (code_block("Alias for mc", &self.mc(key))) }
                @if self.url.starts_with("https:") { p.hint { (prose(PRIVATE_CA)) } }
            }
        }
    }

    /// One line for each setting, under the `names` of the endpoint, region, key id, secret and session token.
    fn lines(&self, key: &ClientKey<'_>, names: [&str; 5], line: fn(&str, &str) -> String) -> String {
        let values = [self.url.as_str(), self.region.as_str(), key.id, key.secret];
        let values = values.into_iter().chain(key.token);
        names
            .into_iter()
            .zip(values)
            .map(|(name, value)| line(name, value))
            .collect()
    }

    fn shell(&self, key: &ClientKey<'_>) -> String {
        let names = [
            "AWS_ENDPOINT_URL",
            "AWS_REGION",
            "AWS_ACCESS_KEY_ID",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
        ];
        // boto3 and aws-cli 1 read only this variable for the region.
        let mut script = export("AWS_DEFAULT_REGION", &self.region) + &self.lines(key, names, export);
        if key.token.is_none() {
            // Clients would send the token of earlier credentials with this key.
            script.push_str("unset AWS_SESSION_TOKEN\n");
        }
        script
    }

    fn profile(&self, key: &ClientKey<'_>) -> String {
        let names = [
            "endpoint_url",
            "region",
            "aws_access_key_id",
            "aws_secret_access_key",
            "aws_session_token",
        ];
        format!("[profile holdfast]\n{}", self.lines(key, names, assign))
    }

    fn rclone(&self, key: &ClientKey<'_>) -> String {
        let names = [
            "endpoint",
            "region",
            "access_key_id",
            "secret_access_key",
            "session_token",
        ];
        format!(
            "[holdfast]\ntype = s3\nprovider = Other\n{}",
            self.lines(key, names, assign)
        )
    }

    fn mc(&self, key: &ClientKey<'_>) -> String {
        let parts: Vec<_> = [key.id, key.secret].into_iter().chain(key.token).collect();
        let login = format!("://{}@", parts.join(":"));
        export("MC_HOST_holdfast", &self.url.replacen("://", &login, 1))
    }
}

fn export(name: &str, value: &str) -> String {
    format!("export {name}={}\n", shell_word(value))
}

fn assign(name: &str, value: &str) -> String {
    format!("{name} = {value}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_have_a_token_only_for_a_session() {
        let endpoint = Endpoint {
            url: "https://s3.invalid".to_owned(),
            region: "eu".to_owned(),
        };
        let mut key = ClientKey {
            id: "id",
            secret: "secret",
            token: None,
        };
        assert!(endpoint.rclone(&key).ends_with("\nsecret_access_key = secret\n"));
        assert!(endpoint.shell(&key).ends_with("\nunset AWS_SESSION_TOKEN\n"));
        assert!(endpoint.configs(&key).into_string().contains("AWS_CA_BUNDLE"));
        key.token = Some("token");
        assert!(
            endpoint
                .shell(&key)
                .ends_with("\nexport AWS_SESSION_TOKEN=token\n")
        );
        assert!(endpoint.rclone(&key).ends_with("\nsession_token = token\n"));
        assert_eq!(
            endpoint.mc(&key),
            "export MC_HOST_holdfast=https://id:secret:token@s3.invalid\n"
        );
    }

    #[test]
    fn shell_values_are_quoted() {
        assert_eq!(export("A", "it's $x"), "export A=\"it's \"'$x'\n");
    }
}
