//! One and three nodes in front of MinIO, compared with the same requests sent to MinIO directly.

use std::fs;
use std::path::Path;

use cluster_tests_provider::{BUCKET, REGION, RealServer};

use super::nodes::{Nodes, data_in};
use super::workloads::{self, Column, Sample, WORKLOADS};
use super::{HOST, signer};
use crate::presign::Presigner;
use crate::report::Report;
use crate::servers::{Holdfast, HoldfastSetup};
use crate::suite::{Plan, SuiteError};

/// A column of the table.
struct Side<'a> {
    title: &'static str,
    binary: &'a Path,
    /// Zero for MinIO alone.
    nodes: usize,
    settings: &'static str,
}

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let side = |title, binary, nodes, settings| Side {
        title,
        binary,
        nodes,
        settings,
    };
    let mut sides = vec![
        side("MinIO direct", plan.holdfast.as_path(), 0, ""),
        side("1 node", &plan.holdfast, 1, ""),
        side("1 node, cache", &plan.holdfast, 1, "cache: {enabled: true}\n"),
        side("3 nodes", &plan.holdfast, 3, ""),
    ];
    if let Some(baseline) = &plan.baseline {
        sides.extend([
            side("Baseline, 1 node", baseline, 1, ""),
            side("Baseline, 3 nodes", baseline, 3, ""),
        ]);
    }
    let mut columns: Vec<_> = sides
        .iter()
        .map(|side| Column::new(side.title, &WORKLOADS))
        .collect();
    for _ in 0..plan.rounds {
        for (side, column) in sides.iter().zip(&mut columns) {
            column.rounds.push(side.run(plan)?);
        }
    }
    if let [_, _, _, three_nodes, _, baseline] = columns.as_slice() {
        three_nodes.compare_with_baseline(baseline, report);
    }
    report.tables.push(workloads::table(&WORKLOADS, &columns));
    Ok(())
}

impl Side<'_> {
    /// Runs each workload once, on a new MinIO and new nodes.
    fn run(&self, plan: &Plan) -> Result<Vec<Sample>, SuiteError> {
        let plan = Plan {
            holdfast: self.binary.to_owned(),
            disk: plan.disk.join("minio"),
            ..plan.clone()
        };
        if plan.disk.exists() {
            fs::remove_dir_all(&plan.disk)?;
        }
        fs::create_dir_all(&plan.memory)?;
        let minio = RealServer::minio_in(&plan.memory).ok_or(SuiteError::NoMinio)?;
        let (access_key, secret_key) = (RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
        // Payloads are unsigned, as they are over TLS and as the generator sends them.
        let storage = format!(
            "backends: [{{name: minio, endpoint: 'http://{}', region: {REGION}, bucket: {BUCKET}, \
             access_key_id: {access_key}, secret_access_key: {secret_key}, force_path_style: true, \
             unsigned_payload: true}}]\nbuckets: [{{name: {BUCKET}}}]\n{}",
            minio.address(),
            self.settings
        );
        match self.nodes {
            0 => workloads::run(
                plan.seconds,
                minio.address(),
                &Presigner::new(access_key, secret_key, HOST),
                &[],
            ),
            1 => {
                let node = Holdfast::start(&HoldfastSetup::new(self.binary, &plan.disk, &storage))?;
                workloads::run(plan.seconds, node.address, &signer(), &[node.pid()])
            }
            _ => {
                let nodes = Nodes::start_over(&plan, storage, data_in(&plan.disk))?;
                workloads::run(
                    plan.seconds,
                    nodes.address(nodes.leadership()?.leader),
                    &signer(),
                    &nodes.pids(),
                )
            }
        }
    }
}
