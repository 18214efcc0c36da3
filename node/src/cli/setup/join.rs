//! `holdfast join`: as a founder, or with an invitation to a running cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use node_cluster::ballast;
use node_cluster::enrollment::bundle::CA_CERTIFICATE;
use node_cluster::enrollment::channel::{Connection, Token, connect, receive, reply, send};
use node_cluster::enrollment::directory::label_of;
use node_cluster::enrollment::{Admitted, Member, Vacancy};
use node_common::human::printable;
use node_config::tls::shut_out::{is_replaced, roots};
use node_storage::replicas::DiskKeeper;
use serde_json::Value;
use tokio::time::timeout;

use super::files::replaced_suffix;
use super::{Error, JoinArgs, Machine, host, runtime};

/// How long the cluster may take to respond. It may have to remove the replaced node.
const PATIENCE: Duration = Duration::from_secs(120);
/// The entries of a data directory that are not moved aside, by the start of their names.
const STAYING: [&str; 4] = ["LOCK", "lost+found", "replaced-", DiskKeeper::DIRECTORY];

pub(crate) fn join(arguments: &JoinArgs) -> Result<(), Error> {
    let token: Token = arguments.token.parse()?;
    runtime()?.block_on(Box::pin(async {
        let connection = connect(&arguments.first, &token).await?;
        let address = arguments
            .address
            .clone()
            .map_or_else(|| host(&connection.local.to_string()), Ok)?;
        let member = arguments.machine.member(&address)?;
        if token.is_founding {
            as_founder(connection, &arguments.machine, &member).await
        } else {
            as_invited(connection, arguments, member).await
        }
    }))?;
    let place = if token.is_founding {
        " on every machine"
    } else {
        ""
    };
    eprintln!(
        "holdfast: wrote {}. Run `systemctl start holdfast`{place}",
        arguments.machine.config_file().display()
    );
    Ok(())
}

async fn as_founder(
    Connection { mut stream, .. }: Connection,
    machine: &Machine,
    member: &Member,
) -> Result<(), Error> {
    machine.check_unused(member.disks())?;
    machine.prepare(member)?;
    send(&mut stream, member).await?;
    reply::<()>(&mut stream).await?;
    eprintln!(
        "holdfast: joined as {} at {}; waiting for the other machines",
        member.name, member.address
    );
    let bundle = receive(&mut stream)
        .await
        .map_err(|error| format!("`holdfast init` has not finished: {error}; nothing was written"))?;
    machine.install(member, &bundle, None)?;
    send(&mut stream, &()).await
}

async fn as_invited(connection: Connection, arguments: &JoinArgs, mut member: Member) -> Result<(), Error> {
    let Connection {
        mut stream,
        authority,
        ..
    } = connection;
    let machine = &arguments.machine;
    let vacancy: Vacancy = timeout(PATIENCE, reply(&mut stream)).await??;
    let earlier = earlier_config(machine, &authority)?;
    let mut data_dir = machine.state_dir.join("metadata");
    match &earlier {
        Some(config) => {
            keep_identity(config, arguments, &mut member);
            data_dir = node_config::data_dir(&machine.config_file())?;
            if machine.disk.is_empty() && vacancy.replaces.as_ref() == Some(&member.name) {
                // An empty directory is a new disk. If none is left, the first is created again.
                member.set_disks(&Vec::from_iter(vacancy.disks.first().cloned()));
                member.set_disks(&Vec::from_iter(
                    vacancy.disks.iter().filter(|disk| disk.is_dir()).cloned(),
                ));
            }
        }
        // A reinstalled machine may have kept its state directory.
        None if vacancy.replaces.is_some() => machine.check_unconfigured()?,
        None => machine.check_unused([])?,
    }
    let _lock = lock(&data_dir)?;
    machine.prepare(&member)?;
    for path in BTreeSet::from_iter(member.disks().chain(&vacancy.disks).cloned()) {
        member
            .found
            .extend(label_of(&path).await?.map(|label| (path, label)));
    }
    // The machine has the old disk in its old place, so the default directory is not wanted beside it.
    if machine.disk.is_empty() && !vacancy.disks.contains(&member.disk) {
        member.set_disks(&Vec::from_iter(member.found.iter().map(|(path, _)| path.clone())));
    }
    if let Some(disk) = member
        .disks()
        .chain(member.found.iter().map(|(path, _)| path))
        .find(|disk| disk.starts_with(&data_dir))
    {
        return Err(format!(
            "{} is inside the data directory; choose another --disk",
            disk.display()
        )
        .into());
    }

    send(&mut stream, &member).await?;
    let Admitted { bundle, notes } = timeout(PATIENCE, reply(&mut stream)).await??;
    let installed = move_aside(&data_dir).and_then(|()| machine.install(&member, &bundle, earlier));
    installed.map_err(|error| {
        format!(
            "{error}; fix this, and join with `holdfast admin cluster nodes invite --replace {}`",
            member.name
        )
    })?;
    eprintln!("holdfast: joined as {} at {}", member.name, member.address);
    if roots(&authority).any(|root| is_replaced(&authority, root)) {
        eprintln!("holdfast: the CA was replaced; S3 clients of this machine need the new keys/ca.crt");
    }
    for note in notes {
        eprintln!("holdfast: {}", printable(&note));
    }
    Ok(())
}

/// The configuration of a machine that was in this cluster before. It is not validated: its certificate may have
/// expired.
fn earlier_config(machine: &Machine, authority: &str) -> Result<Option<Value>, Error> {
    let known = fs::read_to_string(machine.key_path(CA_CERTIFICATE)?).unwrap_or_default();
    if !roots(&known).any(|own| is_replaced(authority, own) || roots(authority).any(|root| root == own)) {
        return Ok(None);
    }
    let file = machine.config_file();
    let text = fs::read_to_string(&file).unwrap_or_default();
    let config: Value = yaml_serde::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(config["cluster"].is_object().then_some(config))
}

/// A machine that rejoins keeps its name and address, unless the command line gives others.
fn keep_identity(config: &Value, arguments: &JoinArgs, member: &mut Member) {
    if let Some(name) = config["node_name"]
        .as_str()
        .filter(|_| arguments.machine.name.is_none())
    {
        name.clone_into(&mut member.name);
    }
    let cluster = &config["cluster"];
    let mut founders = cluster["peers"].as_array().into_iter().flatten();
    let as_founder = founders
        .find(|peer| peer["name"] == config["node_name"])
        .map(|peer| &peer["addr"]);
    let address = cluster
        .get("advertise_addr")
        .or(as_founder)
        .and_then(Value::as_str);
    if let Some((host, port)) = address.and_then(|address| address.rsplit_once(':')) {
        member.address = format!("{}:{port}", arguments.address.as_deref().unwrap_or(host));
    }
}

/// Keeps the node from starting while its files are replaced.
fn lock(data_dir: &Path) -> Result<Option<File>, Error> {
    let Ok(file) = File::open(data_dir.join("LOCK")) else {
        return Ok(None);
    };
    file.try_lock()
        .map_err(|_| "the node is running on this machine; run `systemctl stop holdfast` first")?;
    if raft::Divergence::exists(data_dir) {
        return Err(
            "this node alone has acknowledged changes; run `holdfast heal --config FILE` instead".into(),
        );
    }
    Ok(Some(file))
}

/// Moves old metadata into a subdirectory, because the data directory may be a mount point.
fn move_aside(data_dir: &Path) -> Result<(), Error> {
    // It may not exist, and holds nothing.
    let _ = fs::remove_file(data_dir.join(ballast::FILE));
    let mut names = Vec::<PathBuf>::new();
    for entry in fs::read_dir(data_dir).into_iter().flatten() {
        let name = entry?.file_name();
        if !STAYING
            .iter()
            .any(|start| name.to_string_lossy().starts_with(start))
        {
            names.push(name.into());
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let aside = data_dir.join(replaced_suffix());
    fs::create_dir(&aside)?;
    for name in names {
        fs::rename(data_dir.join(&name), aside.join(&name))?;
    }
    File::open(&aside)?.sync_all()?;
    File::open(data_dir)?.sync_all()?;
    eprintln!(
        "holdfast: moved the old metadata to {}; delete it once the cluster is healthy",
        aside.display()
    );
    Ok(())
}
