"""The network annotations of a Node."""

from __future__ import annotations

import json

from podwire.agents.node.core.annotations import LINKS, POD_SUBNETS, network_annotations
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
