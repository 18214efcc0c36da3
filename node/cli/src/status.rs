//! `holdfast admin status`.

use std::process::ExitCode;

use api_admin::AdminClient;
use api_admin::port::{ClusterStatus, Problem};
use api_admin::proto::cluster_client::ClusterClient;
use api_admin::proto::{GetHealthRequest, Health, NodeLink};
use node_common::human::{day, printable};
use serde::Serialize;

use crate::table::{bytes, table, text};
use crate::{AdminError, FAILED, OutputFormat, UNAVAILABLE, show};

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    status: ClusterStatus,
    /// `None` from a node of an earlier release.
    health: Option<Health>,
}

/// `own_problem` concerns the caller's certificate, which only this side knows.
pub(crate) async fn status(
    node: &mut AdminClient,
    own_problem: Option<String>,
    form: OutputFormat,
) -> Result<ExitCode, AdminError> {
    let mut cluster = ClusterClient::new(node.channel());
    let (status, health) = tokio::join!(node.status(), cluster.get_health(GetHealthRequest::default()));
    let mut report = Report {
        status: status?,
        health: health.ok().map(tonic::Response::into_inner),
    };
    report
        .status
        .problems
        .extend(own_problem.map(|what| Problem { node: None, what }));
    form.write(&report, |Report { status, health }| match health {
        Some(health) => format!("{}\n{}", headline(health), show::status(status, &details(health))),
        None => show::status(status, ""),
    })?;
    Ok(ExitCode::from(
        match (&report.status.leader, report.status.problems.is_empty()) {
            (None, _) => UNAVAILABLE,
            (Some(_), false) => FAILED,
            (Some(_), true) => 0,
        },
    ))
}

fn headline(health: &Health) -> String {
    let Some((nodes, backends)) = health
        .survivable_node_failures
        .zip(health.survivable_backend_failures)
    else {
        return "survivable failures are unknown".to_owned();
    };
    if health.unreadable_blobs > 0 {
        return "some objects cannot be read now".to_owned();
    }
    let failures = |count: u32, kind| format!("{count} {kind} failure{}", if count == 1 { "" } else { "s" });
    let mut line = format!(
        "can survive {} or {} now",
        failures(nodes, "node"),
        failures(backends, "backend")
    );
    if let Some(zones) = health.survivable_zone_failures {
        line += &format!(", or {}", failures(zones, "zone"));
    }
    if let Some(zone) = &health.quorum_zone {
        line += &format!("\nwithout zone {zone} there is no quorum; spread the voters over three zones");
    }
    if health.replication_factor == 1 && health.blobs_awaiting_offsite.is_none() {
        line.push_str("\neach object has one replica; with a second backend, set replication.factor to 2");
    }
    line
}

fn round_trips(links: &[NodeLink]) -> String {
    let describe = |link: &NodeLink| match link.round_trip_us {
        Some(micros) => format!("{} {:.1} ms", link.to, micros as f64 / 1000.0),
        None => format!("{} down", link.to),
    };
    let lines = links.chunk_by(|one, other| one.from == other.from).map(|links| {
        format!(
            "round trips from {}: {}",
            links[0].from,
            Vec::from_iter(links.iter().map(describe)).join(", ")
        )
    });
    Vec::from_iter(lines).join("\n")
}

fn history(health: &Health) -> String {
    let kept = bytes(health.history_bytes);
    let mut out = match health.history_window_ms {
        0 if health.history_bytes == 0 => String::new(),
        0 => format!("\nhistory keeps {kept}; there is no default window\n"),
        window => format!(
            "\nhistory keeps {kept}; the default window is {}\n",
            node_common::human::span(window)
        ),
    };
    if health.shortened_histories > 0 {
        out += &format!(
            "buckets whose history was shortened for lack of space: {}; see `holdfast admin buckets history show`\n",
            health.shortened_histories
        );
    }
    out
}

fn spaces(health: &Health) -> String {
    if health.spaces.is_empty() {
        return String::new();
    }
    let if_known = |size: Option<u64>| size.map_or_else(|| show::UNKNOWN.to_owned(), bytes);
    let mut rows = table(&[
        "BACKEND",
        ">STORED",
        ">GARBAGE",
        ">BACKUPS",
        ">RESERVED",
        ">FREE",
        ">OTHER",
    ]);
    for space in &health.spaces {
        rows.add_row([
            space.backend.clone(),
            bytes(space.stored_bytes),
            bytes(space.garbage_bytes),
            bytes(space.backup_bytes),
            bytes(space.reserved_bytes),
            if_known(space.free_bytes),
            if_known(space.other_bytes),
        ]);
    }
    let mut out = format!("\n{}\n", text(&rows));
    for advice in &health.space_advice {
        out += &format!("{advice}\n");
    }
    out
}

fn details(health: &Health) -> String {
    let mut out = String::new();
    for pending in &health.key_destructions {
        let key = &pending.key;
        let due = node_common::human::moment(pending.due_ms);
        out += &format!(
            "\nnamed key {key} will be destroyed at {due}; `holdfast admin keys named cancel {key}` keeps it\n"
        );
    }
    if let Some(lag) = health.expiry_lag_ms {
        out += &format!(
            "\nthe expiry clock is {} behind, so data and keys expire late until it has caught up; if the nodes' \
             clocks are right, `holdfast admin cluster confirm-time` ends the wait\n",
            node_common::human::span(lag)
        );
    }
    for forecast in &health.budget_forecasts {
        out += &format!(
            "\nat this month's rate, the {} budget of backend {} runs out on {}, and resets on {}; see \
             `holdfast admin backends usage`\n",
            printable(&forecast.budget),
            forecast.backend,
            day(forecast.exhausted_ms),
            day(forecast.reset_ms)
        );
    }
    if !health.disks.is_empty() {
        let mut disks = table(&[
            "DISK",
            ">USED",
            ">FREE FOR OBJECTS",
            ">RESERVE",
            "NODE",
            "ZONE",
            "PATH",
        ]);
        for disk in &health.disks {
            disks.add_row([
                disk.backend.clone(),
                bytes(disk.used_bytes),
                bytes(disk.usable_bytes),
                bytes(disk.reserve_bytes),
                disk.node.clone(),
                disk.zone.clone(),
                disk.path.clone(),
            ]);
        }
        out += &format!("\n{}\n", text(&disks));
    }
    out += &spaces(health);
    if !health.links.is_empty() {
        out += &format!("\n{}\n", round_trips(&health.links));
    }
    match health.blobs_awaiting_offsite {
        Some(0) => out += "\nthe off-site copy is complete\n",
        Some(count) => out += &format!("\n{count} blobs await their off-site copy\n"),
        None => {}
    }
    if let Some(span) = &health.restorable {
        // Rounded up, so that `--until` with the time as printed is inside the span.
        let time = |millis: u64| {
            jiff::Timestamp::from_second(millis.div_ceil(1000).cast_signed()).unwrap_or_default()
        };
        out += &format!(
            "\nrestorable from {} to {}\n",
            time(span.since_ms),
            time(span.until_ms)
        );
        if let Some(reason) = &span.shortened_because {
            out += &format!("that is less than backup.restore_window, because {reason}\n");
        }
        if let Some(next) = span.delayed_until_ms {
            out += &format!(
                "a request budget delays its backend's next backup until {}\n",
                time(next)
            );
        }
    }
    out += &history(health);
    if health.recovery_kit == "missing" {
        out.push_str("\nno recovery kit yet; write one with `holdfast admin backups recovery-kit FILE`\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_forecast_gives_its_date() {
        let mut health = Health::default();
        health.budget_forecasts.resize_with(1, Default::default);
        health.budget_forecasts[0].exhausted_ms = 86_400_000;
        assert!(details(&health).contains("runs out on 1970-01-02,"));
    }

    #[test]
    fn a_lagging_expiry_clock_names_its_remedy() {
        let mut health = Health::default();
        assert!(!details(&health).contains("expiry clock"));
        health.expiry_lag_ms = Some(86_400_000);
        assert!(details(&health).contains("cluster confirm-time"));
    }

    #[test]
    fn disks_do_not_hide_a_pending_key_destruction() {
        let mut health = Health::default();
        health.disks.resize_with(1, Default::default);
        health.key_destructions.resize_with(1, Default::default);
        assert!(details(&health).contains("will be destroyed"));
    }

    #[test]
    fn space_is_split_if_the_node_reports_it() {
        let mut health = Health::default();
        assert_eq!(spaces(&health), "");
        health.spaces.resize_with(1, Default::default);
        health.spaces[0].backup_bytes = 2048;
        health.space_advice.push("advice".to_owned());
        for words in ["BACKUPS", "2.0 KiB", "advice"] {
            assert!(details(&health).contains(words), "{words}");
        }
    }
}
