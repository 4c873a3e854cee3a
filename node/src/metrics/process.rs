//! Process metrics from the operating system.

use std::{fmt, fs};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::procfs::process_bytes;

/// A collector that reads `/proc` on each scrape. Without `/proc`, these metrics are omitted.
#[derive(Debug)]
pub(super) struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut gauge = |name, help, value: Option<u64>| {
            let Some(value) = value else { return Ok(()) };
            let family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value.cast_signed()).encode(family)
        };
        let [resident, peak] = ["VmRSS:", "VmHWM:"].map(process_bytes);
        let open_files = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
        gauge("process_resident_bytes", "Resident memory of the process", resident)?;
        gauge("process_resident_peak_bytes", "Peak resident memory of the process", peak)?;
        gauge("process_open_files", "Open file descriptors", open_files)
    }
}
