"""The few probes of a survey give the result that one probe for each pair and port gives."""

from __future__ import annotations

from itertools import permutations
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from podwire.apps.reach.core.ends import routes
from podwire.apps.reach.core.ranges import port_number
from podwire.apps.reach.core.services import flow
from podwire.apps.reach.survey import Survey
from podwire.emulator.net.addr import format_ip
from tests.support.reach.manifests import PORTS, deployment, obj, random_set

if TYPE_CHECKING:
    from podwire.apps.reach.core.ends import End

NUMBERS = [port_number(p, n) for p in ("tcp", "udp") for n in (*PORTS, 82, 500)]
# These cut through the range of the pods.
BLOCKS = {"0.0.0.0/0": "10.0.0.0/8", "10.0.0.0/7": "11.0.0.0/8"}


def layered_policies() -> list[dict[str, Any]]:
    """Return policies of other kinds than NetworkPolicy, with negations and Pass."""
    peers = [{"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": "red"}}}]
    web = [{"tcp": {"destinationPort": {"range": {"start": 80, "end": 81}}}}]
    rules = [{"action": "Pass", "from": peers, "protocols": web}, {"action": "Deny", "from": peers}]
    admin = {"tier": "Admin", "priority": 1, "subject": {"namespaces": {}}, "ingress": rules}
    destination = {"notSelector": "team == 'a'", "notPorts": ["web", "400:600"]}
    egress = [
        {"action": "Deny", "protocol": "TCP", "destination": destination},
        {"action": "Allow"},
    ]
    own = {"selector": "tier == 'b'", "order": 1, "types": ["Egress"], "egress": egress}
    return [
        obj("policy.networking.k8s.io/v1alpha2", "ClusterNetworkPolicy", "admin", spec=admin),
        obj("projectcalico.org/v3", "GlobalNetworkPolicy", "own", spec=own),
    ]


@pytest.mark.thorough("2", "3")
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_shared_probes_agree_with_single_ones(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    results: list[tuple[str, bool, bool]] = []
    run = Survey.run

    async def run_and_repeat(survey: Survey) -> None:
        await run(survey)
        ends: list[End] = [end for own in survey.groups.values() for end in own]
        expected = {}
        for source, target in (e for e in permutations(ends, 2) if e[0].pod or e[1].pod):
            passages = survey.matrix.between(source, target)
            for (start, goal), passage in zip(routes(source, target), passages, strict=True):
                for number in NUMBERS:
                    expected[flow(start, format_ip(goal.address), number)] = passage.open.has(
                        number
                    )
        for each, [path] in (await survey.lab.walk(expected, lambda _: None)).items():
            results.append((str(each), expected[each], path.works or "no_socket" in path.drop))

    monkeypatch.setattr(Survey, "run", run_and_repeat)
    host = deployment("agent", 80, namespace="red", hostNetwork=True)
    podwire.reach(*random_set(seed, blocks=BLOCKS), *layered_policies(), host)

    assert {shared for _, shared, _ in results} == {True, False}
    assert [text for text, shared, single in results if shared != single] == []
