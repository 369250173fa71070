"""``/metrics`` and ``/metrics/resource``: the kubelet's values under upstream's names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.exposition import family, process_metrics, respond

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from aiohttp import web
    from prometheus_client.core import Metric

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.meter import Meter
    from podwire.agents.kubelet.worker import PodWorker


def serve(config: KubeletConfig, workers: Sequence[PodWorker]) -> web.Response:
    """Return the metrics of the kubelet and of its node's network."""
    name = family("kubelet_node_name", "The node's name.", {(config.node_name,): 1}, "node")
    return respond([name, *_pods(workers), *config.node_metrics(), *process_metrics()])


def _pods(workers: Sequence[PodWorker]) -> Iterator[Metric]:
    running = sum(each.sandbox is not None for each in workers)
    yield family("kubelet_running_pods", "Pods that have a sandbox.", running)
    records = [each for worker in workers for each in worker.record.containers.values()]
    states = {
        ("running",): sum(len(each.containers) for each in workers),
        # The runtime keeps the last run of each container that has exited.
        ("exited",): sum(bool(each.ended or each.previous) for each in records),
    }
    yield family("kubelet_running_containers", "Containers by state.", states, "container_state")


def serve_resource(meter: Meter) -> web.Response:
    """Return the usage of the node, its pods and their containers."""
    node, pods = meter.totals()
    containers = {
        (name, pod["namespace"], pod["name"]): each
        for pod, programs in pods
        for name, each in programs.items()
    }
    by_pod = {(pod["namespace"], pod["name"]): [*own.values()] for pod, own in pods if own}
    labels = ("container", "namespace", "pod")
    started = {key: each.started_at for key, each in containers.items()}
    metrics = [family("container_start_time_seconds", "Unix time of the start.", started, *labels)]
    for prefix, groups, names in (
        ("node", {(): [node]}, ()),
        ("pod", by_pod, labels[1:]),
        ("container", {key: [each] for key, each in containers.items()}, labels),
    ):
        cpu = {key: sum(each.cpu_s for each in group) for key, group in groups.items()}
        memory = {key: sum(each.memory for each in group) for key, group in groups.items()}
        metrics += [
            family(f"{prefix}_cpu_usage_seconds_total", "CPU time used.", cpu, *names),
            family(f"{prefix}_memory_working_set_bytes", "Memory in use.", memory, *names),
        ]
    return respond(metrics)
