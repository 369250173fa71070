"""A Service's address that a command has also given to a machine."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.datapath.service_duplicates import (
    check_service_duplicates,
    explain_service_duplicate,
)
from tests.support.diagnosis.edits import annotated, with_field
from tests.support.diagnosis.evidence import Fields, api_object, cluster, device, node, service
from tests.support.diagnosis.journal import AGE_S, NOW, commands, journal
from tests.support.diagnosis.packets import attempt, header, lost, step

IP = "172.18.0.200"
CIDR = f"{IP}/24"
WEB = service("web", type="LoadBalancer", status={"loadBalancer": {"ingress": [{"ip": IP}]}})
EXTERNAL = service("web", externalIPs=[IP])
POOL = api_object("IPAddressPool.metallb.io", "pool", spec={"addresses": [f"{IP}/32"]})
NIC = device("eth0", CIDR)


def duplicated(
    web: Fields = WEB, nic: Fields = NIC, *, is_node: bool = False, writes: Any = ()
) -> Any:
    """Return a cluster whose machine "laptop" got the address before all ``writes``."""
    history = commands("address", CIDR, ("", CIDR))
    (change,) = history["history"]["changes"]
    change["time"] = NOW - 2 * AGE_S
    change["effects"][0]["device"] = "eth0"
    laptop = node("laptop", root={"devices": [nic]}, **history)
    evidence: Any = cluster("node-0", laptop, objects=[web], **journal(*writes))
    if not is_node:
        evidence.objects["Node"].pop()
    return evidence


def explained(evidence: Any, machine: str = "laptop", dst: str = IP) -> Any:
    arrival = step((machine, "root"), "deliver", header=header(dst=dst))
    return explain_service_duplicate(attempt(lost(arrival, address=IP)), evidence)


def test_a_machine_with_the_address_of_a_load_balancer_is_reported() -> None:
    (found,) = check_service_duplicates(duplicated())
    assert found.kind == "duplicate-address"
    assert found.problem == f"laptop and Service web have the same address {IP}"
    assert found.remedy.endswith(f"laptop -- ip addr del {CIDR} dev eth0")
    assert explained(duplicated()) == found


@pytest.mark.parametrize(
    "fields",
    [
        {"nic": NIC | {"up": False}},
        {"nic": NIC | {"kind": "dummy"}},
        {"web": EXTERNAL},
        {"web": with_field(WEB, "spec.loadBalancerClass", "other")},
    ],
)
def test_a_duplicate_that_may_be_intended_only_explains_a_failure(fields: Fields) -> None:
    assert not list(check_service_duplicates(duplicated(**fields)))
    assert explained(duplicated(**fields)).kind == "duplicate-address"


@pytest.mark.parametrize("fields", [{"is_node": True}, {"nic": device()}, {"web": service("web")}])
def test_a_nodes_address_or_one_with_a_single_owner_is_no_duplicate(fields: Fields) -> None:
    assert not list(check_service_duplicates(duplicated(**fields)))
    assert explained(duplicated(**fields)) is None


def test_a_connection_that_has_ended_elsewhere_or_was_translated_has_another_cause() -> None:
    assert explained(duplicated(), machine="node-0") is None
    assert explained(duplicated(), dst="10.244.1.5") is None


@pytest.mark.parametrize(
    ("write", "is_removed"),
    [
        ((None, WEB), False),
        ((service("web"), WEB), False),
        ((None, POOL), False),
        ((annotated(WEB), WEB), True),
        ((None, service("db")), True),
    ],
)
def test_the_address_is_removed_only_if_the_service_had_it_first(
    write: Any, is_removed: bool
) -> None:
    (found,) = check_service_duplicates(duplicated(writes=[write]))
    assert ("ip addr del" in found.remedy) == is_removed
