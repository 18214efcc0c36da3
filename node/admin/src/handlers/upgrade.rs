//! `upgrade`: shows the supported and active feature levels, and finalizes an upgrade.

use std::collections::BTreeMap;
use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{LevelFeature, NodeLevels, Upgrade};
use node_common::{audit, chain};
use node_config::protection;
use node_storage::node_report::NodeReport;
use raft_machine::queries;
use raft_types::commands::RaiseFeatureLevel;
use raft_types::records::NodeRecord;
use raft_types::{Command, Feature, FeatureLevel, NodeId, Outcome, Rejection, SessionId};
use tokio::time::{Instant, sleep};

use crate::LOOK_EVERY;
use crate::base::error::Error;
use crate::base::service::{AdminService, RECENT, ReceivedReport, by_node, is_recent, name_of};

impl AdminService {
    pub(crate) async fn upgrade(&self) -> Result<Upgrade, Error> {
        let mut upgrade = self.levels().await?.upgrade();
        let level = Feature::DefaultProtection.since().0;
        if upgrade.feature_level < level {
            let turned_on = self.protection_to_come().into_iter();
            upgrade
                .features
                .extend(turned_on.map(|what| LevelFeature { level, what }));
            upgrade.features.sort_by_key(|feature| feature.level);
        }
        Box::pin(self.warn_of_full_backends(&mut upgrade)).await;
        Ok(upgrade)
    }

    /// Lists the writes that `Feature::FullBackends` would refuse now, after the features of its level.
    async fn warn_of_full_backends(&self, upgrade: &mut Upgrade) {
        let level = Feature::FullBackends.since().0;
        if upgrade.feature_level >= level {
            return;
        }
        for refusal in self.writes_refused_after_upgrade().await {
            let what = format!(
                "warning: at this level, {refusal}. To accept fewer replicas instead, set \
                 replication.write_copies_strict to false"
            );
            upgrade.features.push(LevelFeature { level, what });
        }
        upgrade.features.sort_by_key(|feature| feature.level);
    }

    /// What `Feature::DefaultProtection` turns on in this cluster, with the costs. Status reports unreadable settings.
    fn protection_to_come(&self) -> Vec<String> {
        let config = self.config.lock().clone();
        let Ok(settings) = self.agreement.with_default_protection(&config.cluster) else {
            return Vec::new();
        };
        protection::turned_on(&settings, &config.node.backup)
    }

    /// Every node does this within moments. Doing it before the response lets the operator stop the cluster at once.
    async fn store_given_values(&self) {
        let own = self.config.lock().cluster.clone();
        if let Err(error) = self.agreement.store_given_values(&own).await {
            tracing::warn!(
                error = chain(&error),
                "cannot store this file's values in the settings; will retry"
            );
        }
    }

    /// Raises the feature level to the newest that any node supports, provided that all support it.
    pub(crate) async fn finalize_upgrade(&self, admin: &AdminCaller) -> Result<Upgrade, Error> {
        let mut levels = self.levels().await?;
        // Give nodes that have just started time to report.
        let patience = Instant::now() + RECENT;
        while levels.has_silent() && Instant::now() < patience {
            sleep(LOOK_EVERY).await;
            levels = self.levels().await?;
        }
        let upgrade = levels.upgrade();
        if levels.newest() <= levels.present {
            return Ok(upgrade);
        }
        let holding: Vec<_> = upgrade
            .nodes
            .iter()
            .filter_map(|node| Some(format!("{}: {}", node.name, node.holds_back.as_ref()?)))
            .collect();
        if !holding.is_empty() {
            return Err(Error::Refused(format!(
                "the feature level stays at {} because not every node is known to support level {}\n{}",
                levels.present,
                levels.newest(),
                holding.join("\n")
            )));
        }
        let raise = RaiseFeatureLevel {
            level: levels.newest(),
            known_to: levels.sessions(),
        };
        let executed = self.metadata.execute(Command::RaiseFeatureLevel(raise)).await;
        match executed? {
            Outcome::Done => {
                audit!(INFO, "admin.upgrade.finalize", %admin, level = %levels.newest(), "admin raised the feature level");
                if !levels.present.has(Feature::DefaultProtection) {
                    Box::pin(self.store_given_values()).await;
                }
                self.upgrade().await
            }
            Outcome::Rejected(Rejection::LevelUnknownTo(node)) => Err(Error::Changed(format!(
                "{} joined or restarted during the request; check the levels and retry",
                name_of(&self.metadata.local(), node)?
            ))),
            outcome => Err(Error::Internal(format!(
                "unexpected outcome of RaiseFeatureLevel: {outcome:?}"
            ))),
        }
    }

    pub(crate) async fn levels(&self) -> Result<Levels, Error> {
        let reports = self.overview().await?.reports;
        // The responding node knows its own levels without a report.
        let applied = self.metadata.applied_index();
        let own = ReceivedReport {
            age: Duration::ZERO,
            leader_applied: applied,
            read_refusals: Vec::new(),
            report: NodeReport {
                about: self.local_status.describe(applied, self.keys.locked()),
                ..NodeReport::default()
            },
        };
        let node = self.agreement.node;
        self.query(move |tables| {
            let identity = queries::identity(tables)?;
            let nodes = queries::nodes(tables)?;
            let mut received = by_node(&nodes, &reports);
            received.entry(node).or_insert(own);
            Ok(Levels {
                present: identity.map_or(FeatureLevel::OLDEST, |identity| identity.feature_level),
                nodes,
                received,
            })
        })
        .await
    }
}

/// The cluster's active and supported feature levels.
pub(crate) struct Levels {
    /// The active feature level.
    pub(crate) present: FeatureLevel,
    pub(crate) nodes: Vec<(NodeId, NodeRecord)>,
    /// The node reports that the leader has received.
    pub(crate) received: BTreeMap<NodeId, ReceivedReport>,
}

impl Levels {
    /// The newest level that any node supports.
    pub(crate) fn newest(&self) -> FeatureLevel {
        let known = self.received.values().map(known_level);
        known.max().unwrap_or_default().max(self.present)
    }

    /// Whether any node is not reporting to the leader.
    fn has_silent(&self) -> bool {
        self.nodes.iter().any(|(id, _)| self.recent(*id).is_none())
    }

    fn recent(&self, node: NodeId) -> Option<&ReceivedReport> {
        self.received
            .get(&node)
            .filter(|received| is_recent(received.age))
    }

    /// The present sessions of all nodes.
    fn sessions(&self) -> Vec<SessionId> {
        self.nodes
            .iter()
            .filter_map(|(_, record)| record.session)
            .collect()
    }

    pub(crate) fn upgrade(&self) -> Upgrade {
        let nodes = self.nodes.iter().map(|(id, record)| {
            let about = self.received.get(id).map(|received| &received.report.about);
            NodeLevels {
                name: record.name.to_string(),
                version: about.map(|about| about.version.clone()).unwrap_or_default(),
                oldest_level: about.map_or(0, |about| about.oldest_level),
                newest_level: about.map_or(0, |about| about.newest_level),
                holds_back: self.holds_back(*id),
            }
        });
        let all = Feature::ALL
            .iter()
            .map(|feature| (feature.since(), feature.summary()));
        let above = all.filter(|(since, _)| self.present < *since);
        Upgrade {
            feature_level: self.present.0,
            newest_level: self.newest().0,
            nodes: nodes.collect(),
            features: above
                .map(|(since, summary)| LevelFeature {
                    level: since.0,
                    what: summary.to_owned(),
                })
                .collect(),
        }
    }

    /// Why this node blocks raising the level.
    fn holds_back(&self, node: NodeId) -> Option<String> {
        if self.newest() <= self.present {
            return None;
        }
        let Some(received) = self.recent(node) else {
            return Some("unreachable from the leader; start it, or remove it from the cluster".to_owned());
        };
        match known_level(received) {
            known if known >= self.newest() => None,
            known => Some(format!("its release supports no level above {known}; upgrade it")),
        }
    }
}

fn known_level(received: &ReceivedReport) -> FeatureLevel {
    FeatureLevel(received.report.about.newest_level)
}
