"""A workload costs a few writes and comparisons, however many others there are."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest

import podwire
from podwire.agents.apiserver.server import ApiServer
from podwire.apps.reach.core.matrix import Matrix
from tests.support.reach.manifests import chain, deployment, obj, policy

if TYPE_CHECKING:
    from collections.abc import Callable

WORKLOADS = 30


def spy(owner: type, name: str) -> Any:
    original: Callable[..., object] = getattr(owner, name)
    return mock.patch.object(owner, name, autospec=True, side_effect=original)


def test_neither_all_pairs_are_compared_nor_rollouts_reported() -> None:
    with spy(Matrix, "between") as between, spy(ApiServer, "handle") as handle:
        report = podwire.reach(*chain(WORKLOADS))

    assert report.verdict("shop/deployment/app-1", "shop/service/app-4", 80) == "open"
    assert report.verdict("shop/deployment/app-1", "shop/service/app-5", 80) == "blocked"
    # All pairs, directly and through Services, would be twice as many.
    assert between.call_count < WORKLOADS**2
    writes: Counter[str] = Counter()
    for call in handle.call_args_list:
        request = call.args[1]
        if request.method != "GET" and "/namespaces/shop/" in request.path:
            writes[request.path.split("/namespaces/shop/")[1].split("/")[0]] += 1
    assert writes["deployments"] == writes["replicasets"] == WORKLOADS
    assert writes["endpoints"] == 0


def test_a_deployment_whose_pods_are_rejected_is_an_error() -> None:
    restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
    peer = {"namespaceSelector": {"matchLabels": restricted}}
    with pytest.raises(podwire.UsageError, match=r"deployment/agent gets no pod: .* PodSecurity"):
        podwire.reach(
            obj("v1", "Namespace", "shop", labels=restricted),
            deployment("agent", hostNetwork=True),
            policy("agent", "agent", ingress=[{"from": [peer]}]),
        )
