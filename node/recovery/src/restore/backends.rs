//! Follows the backends that were added, replaced and removed since the backup.

use futures_util::future::join_all;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::settings::agreement;
use node_common::chain;
use node_config::{BackendSecrets, Config};
use raft_machine::queries;

use super::Report;
use crate::incarnation::{NewLifeError, Restore};
use crate::rebuild::draft::Draft;
use crate::rebuild::{OUTDATED_LIMITS, RebuildError, Source};

/// Returns the backends that can be read.
pub(super) async fn enter(
    config: &Config,
    file: &Restore,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<Vec<Source>, RebuildError> {
    let is_configured = |name: &_| {
        config
            .cluster
            .backends
            .iter()
            .any(|settings| settings.name == *name)
    };
    let is_managed = config.cluster.file.is_managed();
    let mut all = config.cluster.backends.clone();
    let stored = queries::settings(&draft.view())?;
    if let Some(row) = &stored {
        // The configuration or the recovery kit may be older than the backup.
        let settings =
            agreement::open(row, &file.secret).map_err(|error| RebuildError::Settings(chain(&error)))?;
        // This node's credentials win.
        let own = BackendSecrets::default();
        own.update(&config.node.backend_secrets);
        config.node.backend_secrets.update(&settings.credentials);
        config.node.backend_secrets.update(&own);
        all.extend(
            settings
                .backends
                .into_iter()
                .filter(|settings| !is_configured(&settings.name)),
        );
    }
    let access = BackendAccess::new(config).map_err(|error| NewLifeError::Peers(error.into()))?;
    access.learn(&file.about.members);

    let opened = join_all(all.iter().map(|settings| Source::open(config, settings, &access))).await;
    let mut sources = Vec::new();
    for (settings, source) in all.iter().zip(opened) {
        let why = match source {
            Ok(source) if source.identity.cluster != file.about.cluster => {
                "it belongs to another cluster".to_owned()
            }
            Ok(source) if adopt(&source, draft)? => {
                sources.push(source);
                continue;
            }
            Ok(_) => "the backup has it under another name, or as abandoned".to_owned(),
            Err(RebuildError::NoIdentity(_)) => {
                "it has no identity, so it is not mounted, empty or removed".to_owned()
            }
            Err(RebuildError::Backend { why, .. }) => why,
            Err(error) => return Err(error),
        };
        if is_configured(&settings.name) || is_managed {
            (report.warn)(format!(
                "replicas on backend {} do not count: {why}",
                settings.name
            ));
        }
    }

    let keeps_settings = queries::settings(&draft.view())?.is_some();
    if stored.is_some() && !keeps_settings {
        (report.warn)(
            "a backend was added after the backup, so this node's settings apply instead of the backup's"
                .to_owned(),
        );
        (report.warn)(OUTDATED_LIMITS.to_owned());
    }
    if is_managed && keeps_settings {
        return Ok(sources);
    }
    // The node does not start if its own settings omit a backend in use.
    for (id, row) in queries::backends(&draft.view())? {
        if !row.state.takes_replicas() || is_configured(&row.name) {
            continue;
        }
        if sources.iter().any(|source| source.identity.backend == id) {
            return Err(RebuildError::Unconfigured(row.name));
        }
        (report.warn)(format!(
            "backend {} of the backup is not configured, and counts as removed",
            row.name
        ));
        draft.remove_backend(id)?;
    }
    Ok(sources)
}

fn adopt(source: &Source, draft: &mut Draft) -> Result<bool, RebuildError> {
    match queries::backend(&draft.view(), source.identity.backend)? {
        Some(known) if known.is_abandoned() => return Ok(false),
        Some(_) => {}
        None => {
            // A name is given out again only after a removal.
            if let Some((predecessor, _)) = queries::backend_by_name(&draft.view(), source.name())? {
                draft.remove_backend(predecessor)?;
            }
        }
    }
    Ok(draft.offer(source.adoption())?.is_ok())
}
