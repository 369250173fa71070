"""Marks the start of a test, and requests its report; only a failure needs the other modules."""

from __future__ import annotations

import asyncio
import functools
import logging
import time
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire import features
from podwire.cluster.client.status import machines_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.resource import NAMESPACES
from podwire.testing.backends.processes import run_blocking
from podwire.testing.journal import MAX_LOG_LINES, Journal, cluster_time

if TYPE_CHECKING:
    from podwire.testing.cluster import Cluster
    from podwire.testing.report import builder, observation
else:
    builder = features.deferred("testing.report.builder")
    observation = features.deferred("testing.report.observation")

CAPTURES: Final = "packet captures for Wireshark and tcpdump"


async def begin(
    cluster: Cluster, *, shared: bool = False, logs: bool = False, messages: bool = False
) -> None:
    """Mark the start of a test: the report covers what follows.  Never raises.

    Only a ``shared`` cluster is contacted, to forget the drops and events of earlier tests.
    In virtual time, ``logs`` keeps the components' log lines, and ``messages`` records the messages
    between pods.
    """
    journal = cluster._journal = Journal(cluster._supervision.faults)
    cluster._supervision.exceptions.clear()
    machines = cluster._machines
    _observe_errors(cluster)
    if logs and (world := getattr(asyncio.get_running_loop(), "world", None)) is not None:
        world.on_log = functools.partial(_keep_line, journal)
    if messages:
        from podwire.testing.messages.recorder import record

        journal.messages = record(machines, journal.spans)

    async def clear(address: str) -> None:
        async with NodeClient(address, machines.transport) as node:
            await node.drops(clear=True)

    if shared:
        async with observation.Observation(0).reading("the cluster"), machines.client() as api:
            journal.revision = int((await api.list(NAMESPACES)).resource_version)
            if not machines.run_id:  # the other users of an attached cluster need its drops
                status = await machines.status()
                await asyncio.gather(*(clear(each["control"]) for each in machines_of(status)))
    journal.started_at = cluster_time()


def begin_period(cluster: Cluster, *, is_virtual: bool = False) -> None:
    """Mark the start of a test without contacting the cluster, whose state is its owner's.

    In virtual time, an exception that ends a block reads nothing, which would change the run.
    """
    if not is_virtual:
        _observe_errors(cluster)
    cluster._supervision.exceptions.clear()
    cluster._journal.begin_period(cluster_time() if is_virtual else time.time())


def _observe_errors(cluster: Cluster) -> None:
    machines, journal = cluster._machines, cluster._journal
    journal.observe = lambda occasion: observation.observe(machines, journal, occasion)


def _keep_line(journal: Journal, record: logging.LogRecord) -> None:
    if record.levelno >= logging.INFO:
        lines = journal.logs.setdefault(record.name, deque(maxlen=MAX_LOG_LINES))
        lines.append((cluster_time(), f"{record.levelname} {record.getMessage()}"))


async def sections(cluster: Cluster, *, logs: bool = False) -> dict[str, str]:
    """Return the sections of a cluster's report by title.  Never raises."""
    return await builder.sections(cluster, logs=logs)


def describe(cluster: Cluster, *, logs: bool = False) -> dict[str, str]:
    """Return ``sections`` of a cluster in real time, from synchronous code."""
    return run_blocking(sections(cluster, logs=logs))


def mark_start(cluster: Cluster, *, shared: bool) -> None:
    """Call ``begin`` for a cluster in real time, from synchronous code."""
    features.load("reports")  # later, the import would pause the served code
    run_blocking(begin(cluster, shared=shared))
