"""Asks the replicas of CoreDNS what they would answer."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.emulator.diagnosis.core.dns import answers
from podwire.emulator.diagnosis.core.objects import machine_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector


async def dns_reviews(
    evidence: Evidence, status: ClusterStatus, transport: Connector, attempt: Attempt | None = None
) -> dict[str, DnsReview]:
    """Return the reviews by pod: of the name of an attempt, or else of all Services."""
    controls = {each["name"]: each["control"] for each in machines_of(status)}
    found: dict[str, DnsReview] = {}

    async def ask(pod: Object, request: DnsRequest) -> None:
        machine = machine_of(pod["spec"].get("nodeName", ""), evidence)
        if machine in evidence.nodes and machine in controls:
            # The node may just have failed, or run an earlier release.
            with contextlib.suppress(PodwireError, TimeoutError):
                node = NodeClient(controls[machine], transport)
                async with asyncio.timeout(2 * HANGING_AFTER_S), node:
                    if review := await node.review_dns(key_of(pod), request):
                        found[pod["metadata"]["name"]] = review

    await asyncio.gather(*(ask(*each) for each in answers.requests(evidence, attempt)))
    return dict(sorted(found.items()))


async def with_dns_reviews(
    attempt: Attempt, evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Attempt:
    """Return an attempt with the replicas' answers to its lookup."""
    if attempt.lookup is None or attempt.lookup.source != "dns":
        return attempt
    reviews = await dns_reviews(evidence, status, transport, attempt)
    return answers.attributed(replace(attempt, dns_reviews=reviews), attempt.lookup, evidence)
