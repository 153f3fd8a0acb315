"""The metrics of the catalog as objects of prometheus_client."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import accumulate
from typing import Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from flip.base.durations import BOUNDS, Durations
from flip.control.web.metric_catalog import COUNTER, GAUGE, HISTOGRAM, Metric

_CLASSES = {
    GAUGE: GaugeMetricFamily,
    COUNTER: CounterMetricFamily,
    HISTOGRAM: HistogramMetricFamily,
}


def empty_family(metric: Metric) -> Any:
    """Return a family to which the caller adds the series."""
    return _CLASSES[metric.type](metric.family_name, metric.help, labels=metric.labels)


def single_value(metric: Metric, value: float) -> Any:
    """Return the family of a metric without labels."""
    family = empty_family(metric)
    family.add_metric([], value)
    return family


def by_label(metric: Metric, values: Mapping[str, float]) -> Any:
    """Return the family of a metric with one label, given its value for each value of the label."""
    family = empty_family(metric)
    for label, value in values.items():
        family.add_metric([label], value)
    return family


def histogram(metric: Metric, histograms: Mapping[tuple[str, ...], Durations]) -> Any:
    """Return a histogram family; `histograms` has the durations for each set of label values."""
    family = empty_family(metric)
    limits = [*map(str, BOUNDS), "+Inf"]
    for values, durations in histograms.items():
        # A Prometheus bucket also counts the values of all lower ones.
        buckets = list(zip(limits, accumulate(durations.counts), strict=True))
        family.add_metric(values, buckets, durations.total)
    return family
