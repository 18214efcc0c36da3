//! Reads from two distant providers that sometimes stall: the effect of hedged reads and of multipart read-ahead.

use std::process::Command;

use cluster_tests_provider::BUCKET;
use md5::{Digest, Md5};
use serde_json::json;

use super::rig::{Rig, Side};
use super::way::Distance;
use crate::cluster::{HOST, load, send_all};
use crate::load::{Outcome, Until};
use crate::report::{Figure, Goal, Report, median};
use crate::servers::output;
use crate::suite::{KIB_4, MIB, Plan, SuiteError, checked, noise};

const SMALL_OBJECTS: usize = 200;
const PART: usize = 8 * MIB;

pub(super) fn measure(plan: &Plan, report: &mut Report) -> Result<(), SuiteError> {
    let rig = Rig::start(plan, 2)?;
    let (leader, direct) = (rig.leader()?, rig.direct(0));
    leader.fill("small", SMALL_OBJECTS, KIB_4)?;
    direct.fill("small", SMALL_OBJECTS, KIB_4)?;
    let parts = plan.mebibytes * MIB / PART;
    leader.fill("whole", 1, parts * PART)?;
    upload_in_parts(&leader, &format!("/{BUCKET}/parts/0"), parts)?;
    rig.set(Distance::Stalling);

    let gets = |side: &Side, folder, objects, times, clients| -> Result<Outcome, SuiteError> {
        let heads = vec![side.heads("GET", folder, objects, 0); times].concat();
        checked(
            "read objects",
            load(vec![side.address], clients, Until::AllSent, heads, Vec::new()).run()?,
        )
    };
    let small = |side| {
        gets(
            side,
            "small",
            SMALL_OBJECTS,
            plan.seconds as usize * plan.rounds,
            32,
        )
    };
    let hedges = || {
        rig.nodes
            .metric(rig.nodes.leadership()?.leader, "s3o_read_hedges_total")
    };
    let earlier = hedges().unwrap_or(0.0);
    let (ours, theirs) = (small(&leader)?, small(&direct)?);
    report.add(Figure {
        name: "stalling: 4 KiB GET, p99, of direct".to_owned(),
        value: 100.0 * ours.p99_us as f64 / theirs.p99_us as f64,
        unit: "%",
        goal: Goal::Under(25.0),
        detail: json!({ "holdfast": ours, "direct": theirs }),
    });
    report.add(Figure {
        name: "stalling: extra provider requests".to_owned(),
        value: 100.0 * (hedges()? - earlier) / ours.ok as f64,
        unit: "%",
        goal: Goal::Under(5.0),
        detail: json!(null),
    });
    let (mut whole, mut in_parts) = (Vec::new(), Vec::new());
    for _ in 0..plan.rounds {
        whole.push(gets(&leader, "whole", 1, 1, 1)?.megabytes_per_second);
        in_parts.push(gets(&leader, "parts", 1, 1, 1)?.megabytes_per_second);
    }
    let detail = json!({ "megabytes_per_second": { "whole": whole, "parts": in_parts } });
    report.add(Figure {
        name: format!("stalling: {} MiB in 8 MiB parts, of one piece", plan.mebibytes),
        value: 100.0 * median(in_parts) / median(whole),
        unit: "%",
        goal: Goal::AtLeast(90.0),
        detail,
    });
    Ok(())
}

fn upload_in_parts(side: &Side, path: &str, parts: usize) -> Result<(), SuiteError> {
    // The load generator discards response bodies.
    let post = |query: &[(&str, &str)], body: &str| {
        let url = format!(
            "http://{}{}",
            side.address,
            side.signer.target("POST", path, query)
        );
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--show-error",
            "--fail",
            "--noproxy",
            "*",
            "--data-binary",
            body,
            &url,
        ]);
        output(curl.args([
            "--header",
            &format!("host: {HOST}"),
            "--header",
            "content-type: application/xml",
        ]))
    };
    let created = String::from_utf8_lossy(&post(&[("uploads", "")], "")?).into_owned();
    let id = created
        .split("UploadId>")
        .nth(1)
        .unwrap_or_default()
        .trim_end_matches("</");
    let block = noise(PART);
    let etag: String = Md5::digest(&block)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let (mut heads, mut list) = (Vec::new(), String::new());
    for number in 1..=parts {
        let target = side.signer.target(
            "PUT",
            path,
            &[("partNumber", &number.to_string()), ("uploadId", id)],
        );
        heads.push(
            format!("PUT {target} HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: {PART}\r\n\r\n").into_bytes(),
        );
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    for few in heads.chunks(4) {
        send_all("upload parts", side.address, few.to_vec(), block.clone())?;
    }
    post(
        &[("uploadId", id)],
        &format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>"),
    )?;
    Ok(())
}
