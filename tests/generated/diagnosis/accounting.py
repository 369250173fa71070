"""The invariant that ``diagnose`` accounts for every stuck pod, with a finding or a note.

It uses nothing of the diagnosis: it reads the pods from the API, and looks for their names in what
a user would read.
"""

from __future__ import annotations

import asyncio
import dataclasses
import re
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from podwire import PodwireError
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.journal import cluster_time

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire import Cluster, Finding
    from podwire.emulator.kube.client.rest import RestClient

Json = dict[str, Any]

# The promised 20 s, and one for the rounding of timestamps.
_STUCK_S: Final = 21
_LIST_TIMEOUT_S: Final = 10
# These notes name a pod without explaining its state.
_OTHER_TOPICS: Final = ("failing-call", "stand-in")
_CONTROL_PLANE: Final = ("controlplane", "etcd")


def _stuck_since(pod: Json) -> str | None:
    """Return when a pod should have been gone, or became unready; None if neither applies."""
    metadata, status = pod["metadata"], pod["status"]
    if "deletionTimestamp" in metadata:
        return metadata["deletionTimestamp"]
    if status["phase"] in ("Succeeded", "Failed"):
        return None
    for condition in status.get("conditions", ()):
        if condition["type"] == "Ready":
            return None if condition["status"] == "True" else condition["lastTransitionTime"]
    return metadata["creationTimestamp"]


def _covers(finding: Json, pod: Json) -> bool:
    if finding["kind"] in _OTHER_TOPICS:
        return False
    text = " ".join((finding["cause"], *finding["effects"]))
    if re.search(rf"(?<![\w-]){re.escape(pod['metadata']['name'])}(?![\w-])", text):
        return True
    # One finding stands for all replicas of cluster DNS.
    is_replica = pod["metadata"].get("labels", {}).get("k8s-app") == "kube-dns"
    return is_replica and not finding["is_note"] and bool(re.search("dns|corefile", text, re.I))


def unaccounted(pods: Sequence[Json], findings: Sequence[Json], asked_at: float) -> list[str]:
    """Return the pods that were stuck at a Unix time, and that no finding or note covers."""
    names = []
    for pod in pods:
        since = _stuck_since(pod)
        if since is None or datetime.fromisoformat(since).timestamp() > asked_at - _STUCK_S:
            continue
        if not any(_covers(finding, pod) for finding in findings):
            names.append(pod["metadata"]["name"])
    return names


async def check_accounting(api: RestClient, findings: Sequence[Json], asked_at: float) -> None:
    """Assert the invariant for the result of a ``diagnose`` that began at a Unix time."""
    if any(each["node"] in _CONTROL_PLANE and not each["is_note"] for each in findings):
        return  # diagnose may have seen no pods
    try:
        async with asyncio.timeout(_LIST_TIMEOUT_S):
            pods = (await api.list(PODS)).items
    except PodwireError, TimeoutError:
        assert findings, "diagnose reports nothing, although the API is unavailable"
        return
    missing = unaccounted(pods, findings, asked_at)
    causes = [each["cause"] for each in findings]
    assert not missing, f"diagnose does not account for the stuck pods {missing}: {causes}"


async def checked_diagnosis(cluster: Cluster) -> list[Finding]:
    """Return a cluster's findings and notes, after asserting the invariant."""
    asked_at = cluster_time()
    findings = await cluster.diagnose(notes=True)
    await check_accounting(cluster._api.client, [*map(dataclasses.asdict, findings)], asked_at)
    return findings
