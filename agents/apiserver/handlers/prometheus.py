"""``/metrics``: this server's values under kube-apiserver's names."""

from __future__ import annotations

from itertools import accumulate
from typing import TYPE_CHECKING, Final

from prometheus_client.core import HistogramMetricFamily

from podwire.agents.apiserver.handlers.request_counts import BUCKETS_S, Labels
from podwire.emulator.kube.exposition import family, process_metrics, respond

if TYPE_CHECKING:
    from collections.abc import Iterator

    from aiohttp import web
    from prometheus_client.core import Metric

    from podwire.agents.apiserver.handlers.request_counts import RequestCounts
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry

_LABELS: Final = ("component", *Labels._fields)
# The fields of /version, by label.
_BUILD: Final = {
    "build_date": "buildDate",
    "compiler": "compiler",
    "git_commit": "gitCommit",
    "git_tree_state": "gitTreeState",
    "git_version": "gitVersion",
    "go_version": "goVersion",
    "major": "major",
    "minor": "minor",
    "platform": "platform",
}


def serve(counts: RequestCounts, registry: Registry, cache: Cache, version: Object) -> web.Response:
    """Return the current metrics."""
    build = {tuple(version[field] for field in _BUILD.values()): 1}
    info = family("kubernetes_build_info", "The emulated version, as in /version.", build, *_BUILD)
    return respond([*_requests(counts), *_objects(registry, cache), info, *process_metrics()])


def _values(labels: Labels) -> tuple[str, ...]:
    return "apiserver" if labels.resource else "", *labels


def _requests(counts: RequestCounts) -> Iterator[Metric]:
    totals = {
        (*_values(labels), str(code)): count
        for labels, series in counts.series.items()
        for code, count in series.codes.items()
    }
    yield family("apiserver_request_total", "Finished requests.", totals, *_LABELS, "code")
    name = "apiserver_request_duration_seconds"
    durations = HistogramMetricFamily(name, "Duration of finished requests.", labels=_LABELS)
    bounds = [*(f"{each:g}" for each in BUCKETS_S), "+Inf"]
    for labels, series in sorted(counts.series.items()):
        buckets = [*zip(bounds, accumulate(series.buckets), strict=True)]
        durations.add_metric(_values(labels), buckets, series.total_s)
    yield durations
    streams: dict[tuple[str, ...], int] = {}
    for labels, count in counts.long_running.items():
        key = _values(labels)[:-1]  # without dry_run
        streams[key] = streams.get(key, 0) + count
    yield family(
        "apiserver_longrunning_requests", "Open watches and streams.", streams, *_LABELS[:-1]
    )
    text = "Requests that exceeded the limit of label sets."
    yield family("podwire_apiserver_unlabeled_requests_total", text, counts.unlabeled)


def _objects(registry: Registry, cache: Cache) -> Iterator[Metric]:
    # Resources that are views of the same objects, such as both kinds of Events, count once.
    stored = {each.directory: each for each in reversed(registry.all()) if each.stored}
    sizes = [(each, len(cache.bucket(directory).entries)) for directory, each in stored.items()]
    by_group = {(each.group, each.plural): size for each, size in sizes}
    yield family("apiserver_resource_objects", "Stored objects.", by_group, "group", "resource")
    by_name = {(each.group_resource,): size for each, size in sizes}
    yield family("apiserver_storage_objects", "Stored objects.", by_name, "resource")
