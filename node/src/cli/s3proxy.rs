//! Translates the environment and the flags of the encrypting proxy (s3proxy) into a configuration.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use node_config::Loader;
use serde_json::{Value, json};

/// The flags that s3proxy also accepts with one dash.
pub(super) const FLAGS: [&str; 6] = ["no-tls", "cert", "ip", "region", "level", "allow-multipart"];

/// Optional variables, with the section and key that each sets.
const VARIABLES: [(&str, &str, &str); 5] = [
    ("AWS_SESSION_TOKEN", "master_credentials", "session_token"),
    (
        "S3PROXY_THROTTLING_REQUESTSMAX",
        "server",
        "max_concurrent_requests",
    ),
    ("S3PROXY_PUTBODY_MAX", "server", "max_object_size"),
    ("S3PROXY_DEKTAG_NAME", "pass_through", "s3proxy_key_tag"),
    ("S3PROXY_DEKTAG_KEKVER", "pass_through", "s3proxy_version_tag"),
];

#[derive(Args, Clone)]
#[command(next_help_heading = "Encrypting pass-through, without --config")]
pub(super) struct S3ProxyArgs {
    /// Host of the provider. Also set S3PROXY_ENCRYPT_KEY, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, env = "S3PROXY_HOST", hide_env_values = true)]
    host: Option<String>,
    /// Region of the provider's buckets.
    #[arg(long, default_value = "eu-west-1", conflicts_with = "config")]
    region: String,
    /// Address to listen on.
    #[arg(long, default_value = "0.0.0.0", conflicts_with = "config")]
    ip: IpAddr,
    /// Port to listen on.
    #[arg(long, default_value_t = 4433, conflicts_with = "config")]
    port: u16,
    /// Serve plain HTTP.
    #[arg(long, conflicts_with = "config")]
    no_tls: bool,
    /// Directory with s3proxy.crt and s3proxy.key.
    #[arg(
        long,
        value_name = "DIR",
        default_value = "/etc/s3proxy/certs",
        conflicts_with = "config"
    )]
    cert: PathBuf,
    /// Log level: -1 debug, 0 info, 1 warn, 2 error.
    #[arg(
        long,
        default_value_t = 0,
        allow_negative_numbers = true,
        conflicts_with = "config"
    )]
    level: i8,
    /// Has no effect: multipart uploads are always allowed, and encrypted.
    #[arg(long, conflicts_with = "config")]
    allow_multipart: bool,
    /// Serve every request, signed or not. By default clients sign with the provider's key or a user's.
    #[arg(long, conflicts_with = "config")]
    allow_any_client: bool,
    /// A configuration file with `users`, or any other settings to add.
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    users: Option<PathBuf>,
}

impl S3ProxyArgs {
    /// The values stay `${VAR}` references, so that errors name the variable and never show a secret.
    pub(super) fn loader(&self) -> Loader {
        let mut variables: HashMap<_, _> = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(_, value)| !value.is_empty())
            .collect();
        let is_on = |name: &str| {
            variables
                .get(name)
                .is_some_and(|value| value == "1" || value.eq_ignore_ascii_case("true"))
        };
        let host = self.host.as_deref().unwrap_or_default();
        let endpoint = endpoint(host, is_on("S3PROXY_INSECURE"));
        let level = ["debug", "info", "warn", "error"][(self.level.clamp(-1, 2) + 1) as usize];
        let mut config = json!({
            "server": {"listen_addr": SocketAddr::new(self.ip, self.port)},
            "logging": {"level": level},
            "master_credentials": {
                "endpoint": endpoint,
                "region": self.region,
                "access_key": "${AWS_ACCESS_KEY_ID}",
                "secret_key": "${AWS_SECRET_ACCESS_KEY}",
            },
            "pass_through": {
                "accept_master_credentials": true,
                "allow_any_client": self.allow_any_client,
                "encryption_key": "${S3PROXY_ENCRYPT_KEY}",
                "refuse_unencrypted": is_on("S3PROXY_REFUSE_UNENCRYPTED"),
                "s3proxy_zero_key": is_on("S3PROXY_DECRYPTION_FALLBACK"),
            },
        });
        for (name, section, key) in VARIABLES {
            if variables.get(name).is_some_and(|value| value != "0") {
                config[section][key] = format!("${{{name}}}").into();
            }
        }
        // An object of s3proxy is verified in memory.
        if let Some(largest @ 0x1000_0000..) = variables
            .get("S3PROXY_PUTBODY_MAX")
            .and_then(|bytes| bytes.parse::<u64>().ok())
        {
            config["server"]["body_memory"] = largest.into();
        }
        if let Some(keys) = variables.get("S3PROXY_PREVIOUS_KEYS").cloned() {
            let reference = |(index, key): (usize, &str)| {
                variables.insert(format!("S3PROXY_PREVIOUS_KEYS_{index}"), key.to_owned());
                Value::from(format!("${{S3PROXY_PREVIOUS_KEYS_{index}}}"))
            };
            config["pass_through"]["previous_keys"] = keys.split(',').enumerate().map(reference).collect();
        }
        if !self.no_tls {
            let folder = std::path::absolute(&self.cert).unwrap_or_default();
            let file = |name| folder.join(name).to_string_lossy().into_owned();
            config["server"]["tls"] =
                json!({"cert_file": file("s3proxy.crt"), "key_file": file("s3proxy.key")});
        }
        let loader = Loader::new()
            .environment(move |name| variables.get(name).cloned())
            .text("the environment", &config.to_string());
        self.users.iter().fold(loader, |loader, file| loader.file(file))
    }
}

/// The provider's URL. A scheme in `host` takes precedence over `S3PROXY_INSECURE`.
fn endpoint(host: &str, is_insecure: bool) -> String {
    if host.contains("://") {
        return host.to_owned();
    }
    let scheme = if is_insecure { "http" } else { "https" };
    format!("{scheme}://{host}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_may_have_a_scheme() {
        for (host, is_insecure, expected) in [
            ("store:9000", false, "https://store:9000"),
            ("store:9000", true, "http://store:9000"),
            ("http://store:9000", false, "http://store:9000"),
            ("https://store", true, "https://store"),
        ] {
            assert_eq!(endpoint(host, is_insecure), expected);
        }
    }
}
