"""A gossip cluster whose nodes form a line, so that the ends need every other node as a relay."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from tests.support.builders import pod
from tests.support.cluster.diagnosis import CONVERGENCE_S, evidence_of
from tests.support.waiting import until

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

    from podwire import Cluster
    from podwire.diagnosis.core.model.evidence import Evidence


async def start_ends(cluster: Cluster, far: str) -> str:
    """Start the pod ``client`` on node-0 and ``web`` on ``far``; return the address of ``web``."""
    client = pod("client", "node-0", image="nicolaka/netshoot", command=["sleep", "infinity"])
    await cluster.apply([client, pod("web", far)])
    await cluster.wait("pod/client")
    return str((await cluster.wait("pod/web"))["status"]["podIP"])


async def until_evidence(cluster: Cluster, holds: Callable[[Evidence], object]) -> Evidence:
    """Return the first evidence for which a condition holds."""

    async def matching() -> Evidence | None:
        evidence = await evidence_of(cluster)
        return evidence if holds(evidence) else None

    found: Evidence = await until(matching, within_s=CONVERGENCE_S, every_s=1)
    return found


@contextlib.asynccontextmanager
async def line(cluster: Cluster) -> AsyncGenerator[Evidence]:
    """Cut all links except those between neighbors, and wait for the detours."""
    names = list(cluster.nodes)
    expected = {
        name: {
            peer: names[at + 1 if other > at else at - 1]
            for other, peer in enumerate(names)
            if abs(other - at) > 1
        }
        for at, name in enumerate(names)
    }

    def has_converged(evidence: Evidence) -> bool:
        return all(
            node["detours"] == expected[name] and all(each["up"] for each in node["sessions"])
            for name, node in evidence.nodes.items()
        )

    async with contextlib.AsyncExitStack() as cuts:
        for at, name in enumerate(names[:-2]):
            await cuts.enter_async_context(cluster.cut(name, ",".join(names[at + 2 :])))
        yield await until_evidence(cluster, has_converged)
