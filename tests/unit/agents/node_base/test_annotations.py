"""The network annotations of a Node."""

from __future__ import annotations

import json

from podwire.agents.node_base.core.annotations import (
    LINKS,
    MAX_LINKS,
    POD_SUBNETS,
    network_annotations,
)
from podwire.emulator.net.faults import Impairment


def test_links_are_listed_only_while_they_are_degraded() -> None:
    said = network_annotations(["10.2.3.0/24", "10.2.9.0/24"], {}, {})
    assert said == {POD_SUBNETS: "10.2.3.0/24,10.2.9.0/24", LINKS: ""}
    cut, slow = Impairment(100, "cut"), Impairment(0, "delays", delay_s=1)
    said = network_annotations([], {"10.0.0.2": cut, "10.0.0.3": slow}, {"10.0.0.2": "10.0.0.4"})
    assert json.loads(said[LINKS]) == {
        "10.0.0.2": {"fault": "cut", "loss": 100, "via": "10.0.0.4"},
        "10.0.0.3": {"fault": "delays", "loss": 0},
    }


def test_a_cut_between_many_nodes_fits_into_the_annotations_of_a_node() -> None:
    names = ",".join(f"node-{number}" for number in range(1000))
    cut = Impairment(loss=100, reason=f"node-a ↔ {names} is cut")
    addresses = [f"172.17.{number // 250}.{number % 250}" for number in range(1000)]
    faults, detours = dict.fromkeys(addresses, cut), dict.fromkeys(addresses, "172.17.9.9")
    value = network_annotations((), faults, detours)[LINKS]
    links = json.loads(value)
    assert len(value.encode()) < 128 * 1024
    assert len(links) == MAX_LINKS
    assert links["172.17.0.0"]["fault"].startswith("node-a ↔ node-0,")
    assert links["172.17.0.0"]["fault"].endswith("node-999 is cut")
