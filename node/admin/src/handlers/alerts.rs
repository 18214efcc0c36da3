//! Shows, changes and tests the `alerts` section of the cluster settings.

use api_admin::AdminCaller;
use api_admin::proto::{AlertSetup, SetAlertsRequest};
use node_common::alerts::AlertSettings;
use node_common::{audit, url_origin};
use node_config::ClusterSettings;
use node_storage::targets::alerts::{AlertMessage, AlertSender, AlertSource};
use raft_types::records::SettingsRecord;
use serde_json::Value as Json;

use crate::base::error::Error;
use crate::base::service::{AdminService, Seen, invalid};
use crate::handlers::settings::refused;

impl AdminService {
    pub(crate) async fn alert_setup(&self) -> Result<AlertSetup, Error> {
        let (row, _) = self.present().await?;
        let settings = self.agreement.open(&row).map_err(refused)?;
        Ok(settings.alerts.as_ref().map(summary).unwrap_or_default())
    }

    /// Tests before it stores, so that a mistyped URL never replaces one that works.
    pub(crate) async fn set_up_alerts(
        &self,
        admin: &AdminCaller,
        request: &SetAlertsRequest,
        shown: Seen,
    ) -> Result<AlertSetup, Error> {
        let (seen, _) = self.present().await?;
        shown.check(seen.revision.to_string())?;
        let old = self.agreement.open(&seen).map_err(refused)?;
        let new = old
            .edited(|document| merge(&mut document["alerts"], request))
            .map_err(invalid)?;
        let Some(alerts) = new.alerts.clone() else {
            return Err(invalid("alerts.url is required; give the URL of a webhook"));
        };
        self.agreement.validate(&new).map_err(refused)?;
        let setup = Box::pin(self.send_test_alert(alerts)).await.map_err(|why| {
            Error::Refused(format!(
                "{why}; nothing was changed, so check the URL and try again"
            ))
        })?;
        Box::pin(self.commit_alerts(admin, &seen, &new)).await?;
        node_cluster::warnings::add(
            new.warnings
                .iter()
                .filter(|warning| warning.starts_with("alerts."))
                .cloned(),
        );
        Ok(setup)
    }

    /// Uses the settings of this node, so it also works without a leader.
    pub(crate) async fn test_alert_setup(&self) -> Result<AlertSetup, Error> {
        let alerts = self.current_settings()?.alerts.clone().ok_or_else(|| {
            Error::NotFound("alerts are not set up; run `holdfast admin cluster alerts set URL`".to_owned())
        })?;
        Box::pin(self.send_test_alert(alerts))
            .await
            .map_err(Error::Refused)
    }

    pub(crate) async fn turn_off_alerts(&self, admin: &AdminCaller) -> Result<AlertSetup, Error> {
        let (seen, _) = self.present().await?;
        let old = self.agreement.open(&seen).map_err(refused)?;
        if let Some(alerts) = &old.alerts {
            let new = old
                .edited(|document| document["alerts"] = Json::Null)
                .map_err(invalid)?;
            self.agreement.validate(&new).map_err(refused)?;
            Box::pin(self.commit_alerts(admin, &seen, &new)).await?;
            if alerts.heartbeat.is_some() {
                let warning =
                    "the heartbeat has stopped; pause its monitor, or that will report the cluster as down";
                node_cluster::warnings::add([warning.to_owned()]);
            }
        }
        Ok(AlertSetup::default())
    }

    pub(crate) fn alert_source(&self) -> AlertSource {
        AlertSource {
            cluster: self.identity.cluster.to_string(),
            node: self.access.own.to_string(),
        }
    }

    async fn commit_alerts(
        &self,
        admin: &AdminCaller,
        seen: &SettingsRecord,
        new: &ClusterSettings,
    ) -> Result<(), Error> {
        let revision = self.commit_settings(seen, new).await?;
        let setup = new.alerts.as_ref().map(summary).unwrap_or_default();
        let address = setup.address.unwrap_or_default();
        let heartbeat_address = setup.heartbeat_address.unwrap_or_default();
        audit!(INFO, "admin.alerts_change", %admin, %address, %heartbeat_address, "admin changed the alerts");
        self.warn_unless_adopted(revision).await
    }

    async fn send_test_alert(&self, alerts: AlertSettings) -> Result<AlertSetup, String> {
        let mut setup = summary(&alerts);
        let sender = AlertSender::new(alerts);
        sender.send(&AlertMessage::test(), &self.alert_source()).await?;
        setup.test_sent = true;
        setup.heartbeat_response = sender.send_heartbeat().await?;
        Ok(setup)
    }
}

/// An unset field keeps its key, and an empty one removes it. The format belongs to the URL that it was given with.
fn merge(section: &mut Json, request: &SetAlertsRequest) {
    let mut keys = section.as_object().cloned().unwrap_or_default();
    if request.url.is_some() {
        keys.remove("format");
    }
    for (key, value) in [
        ("url", &request.url),
        ("format", &request.format),
        ("heartbeat_url", &request.heartbeat_url),
    ] {
        match value.as_deref().map(str::trim) {
            None => {}
            Some("") => drop(keys.remove(key)),
            // The settings expand variables.
            Some(text) => drop(keys.insert(key.to_owned(), text.replace('$', "$$").into())),
        }
    }
    *section = keys.into();
}

fn summary(alerts: &AlertSettings) -> AlertSetup {
    AlertSetup {
        address: Some(url_origin(&alerts.webhook.name)),
        format: Some(alerts.format.name().to_owned()),
        heartbeat_address: alerts
            .heartbeat
            .as_ref()
            .map(|heartbeat| url_origin(&heartbeat.name)),
        ..AlertSetup::default()
    }
}
