//! The Overview's card of the read cache, and the form that sets its size.

use api_admin::proto::{CacheUsage, NodeStatus};
use maud::{Html, html};
use node_common::human::{bytes, money};
use node_config::{parse_cache_size, set_cache_size};

use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{card_with, count, dialog, input, url};
use crate::params::digest;
use crate::problem::Problem;
use crate::{calls, settings_change};

const LABEL: &str = "Set cache size";
const HINT: &str =
    "The disk space on each node, from 128MiB to 4TiB, or “auto” or “off”. A new size empties the cache.";

pub(super) fn card(
    context: &ConsoleContext<'_>,
    usage: &CacheUsage,
    currency: &str,
    nodes: &[NodeStatus],
) -> Html {
    let control = context
        .unavailable::<calls::ApplySettings>(LABEL)
        .unwrap_or_else(|| {
            let target = url("cache-size", &[("seen", &digest(&usage.size))]);
            dialog(LABEL, &target, input("Size", "size", &usage.size, HINT))
        });
    card_with("Read cache", control, content(usage, currency, nodes))
}

fn content(usage: &CacheUsage, currency: &str, nodes: &[NodeStatus]) -> Html {
    let capacities = nodes.iter().filter(|node| node.reachable).filter_map(|node| {
        let cache = node.report.as_ref()?.cache.as_ref()?;
        (cache.memory_bytes > 0 || cache.disk_bytes > 0).then_some((&node.name, cache))
    });
    let capacities: Vec<_> = capacities.collect();
    html! {
        dl {
            dt { "Size" } dd { (usage.size) }
            @if let Some(rate) = usage.hit_rate {
                dt { "Hit rate this month" } dd { (format!("{:.0}%", rate * 100.0)) " of the bytes read" }
                dt { "Saved this month" }
                dd {
                    @if let Some(cost) = usage.cost_saved { strong { (money(cost, currency)) } ", " }
                    (bytes(usage.saved_bytes)) " and " (count(usage.saved_requests)) " requests"
                }
            }
            @for (name, cache) in &capacities {
                dt { "On " (name) } dd { (bytes(cache.memory_bytes)) " of memory, " (bytes(cache.disk_bytes)) " of disk" }
            }
        }
        @if capacities.is_empty() {
            p.hint { "No node has a cache now. It needs a provider, and a size other than “off”." }
        }
    }
}

pub(crate) async fn save_size(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    context.require::<calls::ApplySettings>()?;
    let form = &context.params;
    let size = form
        .parsed("size", parse_cache_size)?
        .ok_or_else(|| Problem::field("size", "enter a size, “auto” or “off”."))?;
    let (seen, current) = context.console.services.settings()?;
    form.seen().check(current.cache.to_string())?;
    let new = current
        .edited(|settings| set_cache_size(settings, size))
        .map_err(Problem::invalid)?;
    settings_change::save(context, seen, &new, "Cache size saved.").await
}

#[cfg(test)]
mod tests {
    use api_admin::proto::{NodeCache, NodeReport};

    use super::*;

    #[test]
    fn card_shows_hit_rate_savings_and_capacity() {
        let usage = CacheUsage {
            size: "auto".to_owned(),
            hit_rate: Some(0.75),
            saved_requests: 1_200,
            saved_bytes: 30 << 20,
            cost_saved: Some(1.5),
        };
        let cache = NodeCache {
            setting: "auto".to_owned(),
            memory_bytes: 64 << 20,
            disk_bytes: 512 << 20,
        };
        let node = NodeStatus {
            name: "n1".to_owned(),
            reachable: true,
            report: Some(NodeReport {
                cache: Some(cache),
                ..NodeReport::default()
            }),
            ..NodeStatus::default()
        };
        let page = content(&usage, "<€>", &[node]).into_string();
        for words in [
            "75% of the bytes read",
            "<strong>1.50 &lt;€&gt;</strong>, 30 MiB and 1,200 requests",
            "On n1</dt><dd>64 MiB of memory, 512 MiB of disk",
        ] {
            assert!(page.contains(words), "{words}: {page}");
        }
        assert!(!page.contains("No node"), "{page}");
        assert!(
            content(&usage, "", &[])
                .into_string()
                .contains("No node has a cache")
        );
    }
}
