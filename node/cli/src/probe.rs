//! Output of `holdfast admin backends probe`.

use api_admin::proto::Probe;

use crate::show::UNKNOWN;
use crate::table::{bytes, table, text};

pub(crate) fn show(probe: &Probe) -> String {
    let yes = |holds: bool| if holds { "yes" } else { "no" };
    let largest = probe.largest_put.map(bytes);
    let offset = probe.clock_offset_s.map(|seconds| format!("{seconds:+} s"));
    let mut table = table(&["CAPABILITY", &format!("FROM {}", probe.node)]);
    table.add_rows([
        ["conditional PUT", yes(probe.conditions)],
        ["CRC64-NVME", probe.checksums.as_str()],
        ["ETag is the MD5", yes(probe.etag_is_md5)],
        ["server-side copy", yes(probe.server_side_copy)],
        ["ordered listing", yes(probe.ordered_listing)],
        ["largest PUT", largest.as_deref().unwrap_or(UNKNOWN)],
        ["versioning", probe.versioning.as_str()],
        ["clock offset", offset.as_deref().unwrap_or(UNKNOWN)],
    ]);
    text(&table)
}
