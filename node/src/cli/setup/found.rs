//! `holdfast init` for a new cluster.
//!
//! It waits until every other machine has run `join`. All then get the same founders and settings, so any of them can
//! start first.

use std::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node_cli::output::write_line;
use node_cluster::enrollment::bundle::{Bundle, CA_CERTIFICATE, CLUSTER_SECRET, MASTER_KEY};
use node_cluster::enrollment::channel::{Acceptor, MAX_HANDSHAKES, Secret, TIMEOUT, Token, receive, send};
use node_cluster::enrollment::{Member, disks, random};
use node_cluster::renewal::DAYS;
use node_config::SavedCluster;
use node_config::protection::Protection;
use node_config::tls::identity::AdminName;
use node_server::pki::{Authority, Subject};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::files::subject;
use super::{Error, InitArgs, runtime};

/// A machine that has shown its token and waits for the others.
struct Joiner {
    member: Member,
    stream: TlsStream<TcpStream>,
}

pub(super) fn found(arguments: &InitArgs) -> Result<(), Error> {
    let machine = &arguments.machine;
    let own = machine.member(&arguments.address)?;
    machine.check_unused(own.disks())?;
    machine.prepare(&own)?;
    let access_key = hex::encode_upper(random::<10>()?);
    let secret_key = hex::encode(random::<20>()?);
    let mut bundle = new_bundle(arguments)?;
    let authority = bundle.create_authority()?;

    let runtime = runtime()?;
    let joined = runtime.block_on(wait_for_others(
        arguments,
        &own,
        &authority,
        &bundle.files[CA_CERTIFICATE],
    ))?;
    let members: Vec<_> = [&own]
        .into_iter()
        .chain(joined.iter().map(|joiner| &joiner.member))
        .collect();
    bundle.cluster = new_cluster(&members, &access_key, &secret_key);
    machine.install(&own, &bundle, None)?;
    let admin = authority.issue(
        &Subject::Admin(AdminName::default()),
        authority.validity_for(DAYS)?,
    )?;
    machine.write_key("admin.key", &admin.key)?;
    machine.write_key("admin.crt", &admin.certificate)?;
    for Joiner { member, mut stream } in joined {
        let installed = async {
            send(&mut stream, &bundle).await?;
            timeout(6 * TIMEOUT, receive::<()>(&mut stream)).await?
        };
        runtime.block_on(installed).map_err(|error| {
            format!(
                "{} is not set up: {error}; delete config.yaml and keys/ on every machine, and start again",
                member.name
            )
        })?;
    }

    eprintln!(
        "holdfast: wrote {}. Run `systemctl start holdfast` on every machine, then `holdfast admin status`\n\
         holdfast: then run `holdfast admin backups recovery-kit FILE`, and keep that file off these machines\n\
         holdfast: the secret key below is not shown again",
        machine.config_file().display()
    );
    let scheme = if arguments.serves_tls() { "https" } else { "http" };
    let endpoint = format!("{scheme}://{}:{}", arguments.address, machine.s3_port);
    if let Some(password) = bundle.node_keys["ui"]["admin_secret"].as_str() {
        eprintln!(
            "holdfast: the console is at {endpoint}/ui/, with the login admin and the password {password}"
        );
    }
    eprintln!(
        "holdfast: export the variables below, and run `aws --endpoint-url $AWS_ENDPOINT_URL s3 ls`; without that \
         option, older versions of aws-cli send their requests to Amazon"
    );
    if arguments.serves_tls() {
        eprintln!(
            "holdfast: other users and machines need a copy of the file in AWS_CA_BUNDLE, which is no secret"
        );
        write_line(&format!(
            "AWS_CA_BUNDLE={}",
            machine.key_path(CA_CERTIFICATE)?.display()
        ))?;
    }
    // Without a region, aws-cli 2 first asks for that of an EC2 instance.
    Ok(write_line(&format!(
        "AWS_ENDPOINT_URL={endpoint}\nAWS_ACCESS_KEY_ID={access_key}\nAWS_SECRET_ACCESS_KEY={secret_key}\n\
         AWS_DEFAULT_REGION=us-east-1"
    ))?)
}

fn new_bundle(arguments: &InitArgs) -> Result<Bundle, Error> {
    let mut bundle = Bundle {
        node_keys: Protection::recommended().node_keys,
        files: Default::default(),
        cluster: SavedCluster::default(),
    };
    for name in [CLUSTER_SECRET, MASTER_KEY] {
        bundle
            .files
            .insert(name.to_owned(), BASE64_STANDARD.encode(random::<32>()?));
    }
    node_config::merge(&mut bundle.node_keys, &arguments.machine.founding_metrics_keys()?);
    if arguments.serves_tls() {
        bundle.node_keys["server"]["tls"] = json!({});
    }
    if arguments.console {
        bundle.node_keys["ui"] =
            json!({"enabled": true, "admin_key": "admin", "admin_secret": hex::encode(random::<16>()?)});
    }
    Ok(bundle)
}

fn new_cluster(members: &[&Member], access_key: &str, secret_key: &str) -> SavedCluster {
    let mut settings = json!({
        "backends": [],
        "routing_strategy": "spread",
        "cache": {"size": "auto"},
        "users": [{"access_key_id": access_key, "secret_access_key": secret_key, "allowed_buckets": ["*"]}],
    });
    node_config::merge(&mut settings, &Protection::recommended().cluster_keys);
    let mut names = std::collections::BTreeSet::new();
    for member in members {
        let mut plan = disks::DiskPlan::of(member);
        member.disks().for_each(|disk| plan.add(disk, &mut names));
        plan.apply(&mut settings);
    }
    settings["replication"] = json!({"factor": names.len().min(2)});
    let addresses = || {
        members
            .iter()
            .map(|member| (member.name.clone(), member.address.clone()))
            .collect()
    };
    SavedCluster {
        settings: settings.to_string(),
        members: addresses(),
        founders: addresses(),
        ..SavedCluster::default()
    }
}

async fn wait_for_others(
    arguments: &InitArgs,
    own: &Member,
    authority: &Authority,
    root: &str,
) -> Result<Vec<Joiner>, Error> {
    let InitArgs {
        nodes, wait, machine, ..
    } = arguments;
    if *nodes == 1 {
        return Ok(Vec::new());
    }
    let address = SocketAddr::new(machine.listen, machine.peer_port);
    let listener = TcpListener::bind(address)
        .await
        .map_err(|error| format!("cannot listen on {address}: {error}"))?;
    let server = authority.issue(&subject(own)?, authority.validity_for(DAYS)?)?;
    let acceptor = Acceptor::new(root, &server.certificate, &server.key)?;
    let tokens = (1..*nodes)
        .map(|_| Token::new(root, true))
        .collect::<Result<Vec<_>, _>>()?;
    eprintln!(
        "holdfast: within {} minutes, run one of these lines on each other machine:",
        wait.as_secs().div_ceil(60)
    );
    for token in &tokens {
        write_line(&format!("holdfast join {} {token}", own.address))?;
    }
    let joined = timeout(*wait, gather(&listener, &acceptor, tokens, own)).await;
    Ok(joined.map_err(
        |_| "not all machines have joined in time; nothing was written, run `holdfast init` again",
    )?)
}

/// Returns once every token is used. A machine that is refused does not use up its token.
async fn gather(
    listener: &TcpListener,
    acceptor: &Acceptor,
    mut tokens: Vec<Token>,
    own: &Member,
) -> Vec<Joiner> {
    let mut joined = Vec::<Joiner>::new();
    let mut handshakes = FuturesUnordered::new();
    while !tokens.is_empty() {
        let (secret, mut joiner) = tokio::select! {
            accepted = listener.accept(), if handshakes.len() < MAX_HANDSHAKES => {
                handshakes.extend(accepted.ok().map(|(stream, _)| timeout(TIMEOUT, greet(acceptor, stream))));
                continue;
            }
            Some(greeted) = handshakes.next() => match greeted {
                Ok(Ok(greeted)) => greeted,
                _ => continue,
            },
        };
        let member = &joiner.member;
        let is_twin = joined
            .iter()
            .map(|other| &other.member)
            .chain([own])
            .any(|other| other.name == member.name || other.address == member.address);
        // Hashes are compared, so that the time reveals nothing about a token.
        let verdict = match tokens
            .iter()
            .position(|token| Sha256::digest(token.secret) == Sha256::digest(secret))
        {
            None => Err("the token is mistyped or has been used; each machine needs its own line".to_owned()),
            Some(_) if is_twin => {
                Err("another machine has the same name or address; pass --name or --address".to_owned())
            }
            Some(position) => member
                .check()
                .map(|_| position)
                .map_err(|error| error.to_string()),
        };
        let answered = timeout(TIMEOUT, send(&mut joiner.stream, &verdict.as_ref().map(drop))).await;
        if let (Ok(position), Ok(Ok(()))) = (verdict, answered) {
            tokens.remove(position);
            eprintln!("holdfast: {} has joined from {}", member.name, member.address);
            joined.push(joiner);
        }
    }
    joined
}

async fn greet(acceptor: &Acceptor, stream: TcpStream) -> Result<(Secret, Joiner), Error> {
    let (mut stream, secret) = acceptor.accept(stream).await?;
    let member = receive(&mut stream).await?;
    Ok((secret, Joiner { member, stream }))
}
