"""Responds with metrics in Prometheus' text format.  Import it on first use only."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web
from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from prometheus_client.core import Metric

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


def family(name: str, text: str, values: Mapping[Any, float] | float, *labels: str) -> Metric:
    """Return a gauge, or a counter if ``name`` ends in ``_total``; keys are tuples of labels."""
    kind = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    metric = kind(name, text, labels=labels)
    samples = {(): values} if isinstance(values, int | float) else values
    for key, value in sorted(samples.items()):
        metric.add_metric(key, value)
    return metric


def process_metrics() -> Iterable[Metric]:
    """Return the ``process_*`` metrics; a component in virtual time has no process."""
    is_virtual = hasattr(asyncio.get_running_loop(), "world")
    return () if is_virtual else ProcessCollector(registry=None).collect()


def respond(metrics: Iterable[Metric]) -> web.Response:
    """Return the response to a scrape."""
    body = generate_latest(_Collected([*metrics]))
    return web.Response(body=body, headers={"Content-Type": CONTENT_TYPE})


class _Collected(Collector):
    def __init__(self, metrics: Sequence[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics
