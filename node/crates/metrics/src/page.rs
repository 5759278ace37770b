//! Writes named metrics in a text format that the scraper accepts.

use crate::{Counter, Histogram};
use prometheus_client::{
    collector::Collector,
    encoding::{
        DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, NoLabelSet, prometheus_text,
        text,
    },
    metrics::MetricType,
    registry::Registry,
};
use std::fmt;

const OPEN_METRICS: &str = "application/openmetrics-text";

/// The page being written. Names are given without the prefix `banyan_`, those of counters also without the suffix
/// `_total`.
#[derive(Debug)]
pub struct Page<'a>(DescriptorEncoder<'a>);

/// A complete page.
#[derive(Debug)]
pub struct RenderedPage {
    /// Content-Type.
    pub content_type: &'static str,
    /// The text of the page.
    pub text: String,
}

/// Renders a page: as OpenMetrics if `accept` lists it, otherwise in the older Prometheus text format.
pub fn write(
    accept: &str,
    tell: impl Fn(&mut Page<'_>) -> fmt::Result + Send + Sync + 'static,
) -> RenderedPage {
    let mut registry = Registry::with_prefix("banyan");
    registry.register_collector(Box::new(PageCollector(tell)));
    let mut text = String::new();
    let (content_type, written) = if accept.contains(OPEN_METRICS) {
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", text::encode(&mut text, &registry))
    } else {
        (prometheus_text::CONTENT_TYPE, prometheus_text::encode(&mut text, &registry))
    };
    written.expect("writing to a String cannot fail");
    RenderedPage { content_type, text }
}

struct PageCollector<T>(T);

impl<T> fmt::Debug for PageCollector<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PageCollector")
    }
}

impl<T: Fn(&mut Page<'_>) -> fmt::Result + Send + Sync + 'static> Collector for PageCollector<T> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        (self.0)(&mut Page(encoder))
    }
}

/// Returns samples that differ in one label.
pub fn by<K, V>(
    label: &'static str,
    samples: impl IntoIterator<Item = (K, V)>,
) -> impl Iterator<Item = ([(&'static str, K); 1], V)> {
    samples.into_iter().map(move |(key, value)| ([(label, key)], value))
}

impl Page<'_> {
    /// Writes a gauge.
    ///
    /// # Errors
    /// Writing to the page failed.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.0.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
    }

    /// Writes gauges with labels.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        samples
            .into_iter()
            .try_for_each(|(labels, value)| metric.encode_family(&labels)?.encode_gauge(&value))
    }

    /// Writes a counter.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        metric.encode_counter::<NoLabelSet, _, f64>(&value, None)
    }

    /// Writes counters with labels.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn counters<L: EncodeLabelSet, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        samples.into_iter().try_for_each(|(labels, value)| {
            metric.encode_family(&labels)?.encode_counter::<NoLabelSet, _, f64>(&value, None)
        })
    }

    /// Writes the counters declared with [`counters!`](crate::counters) as one metric, in which `label` distinguishes
    /// them.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn counts<'c>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        counters: impl IntoIterator<Item = (&'static str, &'c Counter)>,
    ) -> fmt::Result {
        self.counters(
            name,
            help,
            by(label, counters.into_iter().map(|(value, counter)| (value, counter.get()))),
        )
    }

    /// Writes a histogram.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) -> fmt::Result {
        histogram.encode(self.0.encode_descriptor(name, help, None, MetricType::Histogram)?)
    }

    /// Writes histograms with labels.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn histograms<'h, L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, &'h Histogram)>,
    ) -> fmt::Result {
        let mut metric = self.0.encode_descriptor(name, help, None, MetricType::Histogram)?;
        samples
            .into_iter()
            .try_for_each(|(labels, histogram)| histogram.encode(metric.encode_family(&labels)?))
    }

    /// Writes an info metric, whose labels do not change while the process runs.
    ///
    /// # Errors
    /// As [`Page::gauge`].
    pub fn info(&mut self, name: &str, help: &str, labels: &impl EncodeLabelSet) -> fmt::Result {
        self.0.encode_descriptor(name, help, None, MetricType::Info)?.encode_info(labels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counters;
    use std::time::Duration;

    counters! {
        struct Parcels {
            sent = "sent",
            lost = "lost on the way",
        }
    }

    fn tell(page: &mut Page<'_>) -> fmt::Result {
        let parcels = Parcels::default();
        parcels.sent.inc_by(2);
        let times = Histogram::of_times();
        let numbers = Histogram::of_numbers();
        times.took(Duration::from_micros(100));
        times.took(Duration::from_secs(60));
        numbers.add(3);
        page.gauge("depth", "How deep.", 7_u64)?;
        page.counts("parcels", "Parcels.", "fate", parcels.all())?;
        page.histogram("ride_seconds", "Rides.", &times)?;
        page.histograms("batch_entries", "Batches.", by("shard", [(3_u64, &numbers)]))?;
        page.info("build", "What runs.", &[("version", "1")])
    }

    #[track_caller]
    fn check(accept: &str, expected: &[&str]) -> String {
        let text = write(accept, tell).text;
        for line in expected {
            assert!(text.lines().any(|seen| seen == *line), "{line} is not in\n{text}");
        }
        text
    }

    #[test]
    fn metrics_are_written_in_the_accepted_format() {
        let samples = [
            "# HELP banyan_depth How deep.",
            "# TYPE banyan_depth gauge",
            "banyan_depth 7",
            "banyan_parcels_total{fate=\"sent\"} 2",
            "banyan_parcels_total{fate=\"lost on the way\"} 0",
            "banyan_ride_seconds_bucket{le=\"0.0001\"} 1",
            "banyan_ride_seconds_bucket{le=\"+Inf\"} 2",
            "banyan_ride_seconds_sum 60.0001",
            "banyan_ride_seconds_count 2",
            "banyan_batch_entries_count{shard=\"3\"} 1",
            "banyan_build_info{version=\"1\"} 1",
        ];
        let plain = check("text/plain;version=0.0.4", &samples);
        assert!(plain.contains("# TYPE banyan_parcels_total counter\n") && !plain.contains("# EOF"));
        assert!(plain.contains("banyan_ride_seconds_bucket{le=\"10\"} 1\n"), "{plain}");
        assert!(plain.contains("banyan_batch_entries_bucket{shard=\"3\",le=\"2\"} 0\n"), "{plain}");
        let open = check("application/openmetrics-text;version=1.0.0,text/plain;q=0.5", &samples);
        assert!(open.contains("# TYPE banyan_parcels counter\n") && open.ends_with("# EOF\n"));
    }
}
