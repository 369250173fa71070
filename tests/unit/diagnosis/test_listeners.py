"""Which addresses a listening socket accepts."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import FindingKind
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.services.listeners import why_closed
from podwire.diagnosis.core.services.sockets import is_closed
from tests.support.diagnosis import evidence as build

IPV4, IPV6 = "10.2.0.5", "fd00::5"


def node_with(**listener: Any) -> Evidence:
    root = {
        "devices": [build.device("eth0", f"{IPV4}/24", f"{IPV6}/64")],
        "listeners": [build.listener(80) | listener],
    }
    return Evidence(nodes={"node-0": build.node("node-0", root=root)})


@pytest.mark.parametrize(
    ("listener", "closed"),
    [
        ({"address": "::"}, []),
        ({"address": "::", "v6only": True}, [IPV4]),
        ({"address": "0.0.0.0"}, [IPV6]),
        ({"address": "::1"}, [IPV4, IPV6]),
    ],
)
def test_only_a_dual_stack_socket_accepts_both_families(
    listener: dict[str, Any], closed: list[str]
) -> None:
    evidence = node_with(**listener)
    assert [ip for ip in (IPV4, IPV6) if is_closed(ip, 80, "tcp", evidence)] == closed


def test_a_v6only_socket_is_the_cause_of_a_closed_ipv4_port() -> None:
    finding = why_closed(IPV4, 80, "tcp", node_with(address="::", v6only=True))
    assert finding.kind is FindingKind.LISTENER_FAMILY
    assert finding.problem == "The server in node-0 listens on :: for IPv6 only"
    assert finding.consequence == f"port 80 is closed on its IPv4 address {IPV4}"
