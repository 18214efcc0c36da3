//! Sampled trace spans and W3C trace context.
//!
//! Sampling is decided before a span exists: [`start`] creates the root of a sampled trace, and [`span!`] creates a
//! child only inside one. Work that is not sampled therefore allocates nothing. `node_server::telemetry` exports the
//! spans.

pub mod requester;
pub mod shares;
pub mod timings;

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{SpanContext, TraceContextExt};
use opentelemetry_sdk::propagation::TraceContextPropagator;
pub use tracing::{self, Instrument, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The target of all exported spans.
pub const TARGET: &str = "holdfast::trace";
/// The name of the header that carries the trace context.
pub const TRACEPARENT: &str = "traceparent";

static SAMPLER: OnceLock<Sampler> = OnceLock::new();

/// Decides which work is traced.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampler {
    /// The fraction of traces to record.
    pub ratio: f64,
    /// Whether a caller's decision overrides the ratio.
    pub follows_parent: bool,
}

impl Sampler {
    /// Turns tracing on for this process. Only the first call has an effect.
    pub fn install(self) {
        let _ = SAMPLER.set(self);
    }

    fn samples(self, parent: Option<&Context>) -> bool {
        // Steps of the golden ratio spread evenly, and do not resonate with periodic traffic.
        static POSITION: AtomicU64 = AtomicU64::new(0);
        match parent {
            Some(parent) if self.follows_parent => parent.span().span_context().is_sampled(),
            _ => {
                let position = POSITION.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed) >> 11;
                (position as f64) < self.ratio * (1_u64 << 53) as f64
            }
        }
    }
}

/// Creates an exported span, like `tracing::info_span!`. For [`start`] and [`resume`].
#[macro_export]
macro_rules! root {
    ($($span:tt)+) => { $crate::tracing::info_span!(target: $crate::TARGET, $($span)+) };
}

/// Creates a child of the current span, or a disabled span outside a sampled trace.
#[macro_export]
macro_rules! span {
    ($($span:tt)+) => {
        if $crate::current().is_none() { $crate::Span::none() } else { $crate::root!($($span)+) }
    };
}

/// The current span; a disabled one outside a sampled trace.
#[inline]
pub fn current() -> Span {
    SAMPLER.get().map_or_else(Span::none, |_| Span::current())
}

/// Starts a trace, or continues the caller's, if the sampler selects it. An invalid `traceparent` is ignored.
pub fn start(traceparent: Option<&str>, root: impl FnOnce() -> Span) -> Span {
    let Some(sampler) = SAMPLER.get() else {
        return Span::none();
    };
    let parent = traceparent.and_then(parse);
    if sampler.samples(parent.as_ref()) {
        below(parent, root())
    } else {
        Span::none()
    }
}

/// Continues a trace that another node has sampled. Returns a disabled span if `traceparent` is empty.
pub fn resume(traceparent: &str, root: impl FnOnce() -> Span) -> Span {
    let parent = SAMPLER.get().and_then(|_| parse(traceparent));
    parent.map_or_else(Span::none, |parent| below(Some(parent), root()))
}

/// The ids of the current span, inside a sampled trace.
pub fn ids() -> Option<SpanContext> {
    let span = Some(current()).filter(|span| !span.is_none())?;
    Some(span.context().span().span_context().clone()).filter(SpanContext::is_valid)
}

/// The `traceparent` for an outgoing call, inside a sampled trace.
pub fn traceparent() -> Option<String> {
    ids().map(|ids| format!("00-{}-{}-01", ids.trace_id(), ids.span_id()))
}

/// Marks a span as failed.
pub fn fail(span: &Span, reason: &'static str) {
    span.set_status(opentelemetry::trace::Status::error(reason));
}

fn parse(traceparent: &str) -> Option<Context> {
    // A version 00 header has 55 characters. Later versions may append fields.
    let header = Some(traceparent).filter(|header| (55..=512).contains(&header.len()))?;
    let carrier = HashMap::from([(TRACEPARENT.to_owned(), header.to_owned())]);
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &carrier);
    let is_valid = context.span().span_context().is_valid();
    is_valid.then_some(context)
}

fn below(parent: Option<Context>, span: Span) -> Span {
    // Fails only for a disabled span.
    let _ = span.set_parent(parent.unwrap_or_default());
    span
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampler_follows_the_ratio_or_the_caller() {
        let header = |flags| {
            parse(&format!(
                "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-{flags}"
            ))
        };
        for (ratio, follows_parent, parent, expected) in [
            (0.1, true, None, 95..=105),
            (0.0, true, None, 0..=0),
            (1.0, true, None, 1000..=1000),
            (0.0, true, header("01"), 1000..=1000),
            (1.0, true, header("00"), 0..=0),
            (0.0, false, header("01"), 0..=0),
            (0.0, true, header("zz"), 0..=0),
        ] {
            let sampler = Sampler {
                ratio,
                follows_parent,
            };
            let sampled = (0..1000).filter(|_| sampler.samples(parent.as_ref())).count();
            assert!(expected.contains(&sampled), "{sampler:?}: {sampled}");
        }
    }
}
