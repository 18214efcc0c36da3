//! Line charts in SVG.

use maud::{Html, html};

/// Values over time. Both axes start at 0, and time runs to 1.
pub(crate) struct Chart<'a> {
    pub(crate) title: &'a str,
    /// The figure beside the title, which also describes the chart to screen readers.
    pub(crate) summary: String,
    pub(crate) points: Vec<(f64, f64)>,
    /// The value at the end of the time axis, drawn as a dashed line from the last point.
    pub(crate) forecast: Option<f64>,
    pub(crate) limit: Option<f64>,
    pub(crate) times: [&'a str; 2],
    pub(crate) format: &'a dyn Fn(f64) -> String,
}

impl Chart<'_> {
    pub(crate) fn render(&self) -> Html {
        let values = self.points.iter().map(|(_, value)| *value);
        let top = values.chain(self.forecast).chain(self.limit).fold(0.0, f64::max);
        let at = |&(time, value): &(f64, f64)| {
            format!(
                "{:.1},{:.1}",
                time * 100.0,
                100.0 - 96.0 * value / top.max(f64::MIN_POSITIVE)
            )
        };
        let line = self.points.iter().map(at).collect::<Vec<_>>().join(" ");
        let first = self.points.first().copied().unwrap_or_default();
        let last = self.points.last().copied().unwrap_or_default();
        html! {
            figure {
                figcaption { span { (self.title) } strong { (self.summary) } }
                small { ((self.format)(top)) }
                svg.chart viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label={ (self.title) ": " (self.summary) } {
                    path.grid d="M0,4H100M0,52H100M0,100H100" {}
                    polygon.area points={ (at(&(first.0, 0.0))) " " (line) " " (at(&(last.0, 0.0))) } {}
                    polyline.line points=(line) {}
                    @if let Some(forecast) = self.forecast { polyline.line.forecast points={ (at(&last)) " " (at(&(1.0, forecast))) } {} }
                    @if let Some(limit) = self.limit { polyline.limit points={ (at(&(0.0, limit))) " " (at(&(1.0, limit))) } {} }
                }
                div.axis { small { (self.times[0]) } small { (self.times[1]) } }
            }
        }
    }
}
