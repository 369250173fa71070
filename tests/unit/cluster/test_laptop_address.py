"""The laptop does not take an address that a LoadBalancer Service can get."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.supervisor.laptop import plan_laptop
from podwire.emulator.net.addr import format_ip


@pytest.mark.parametrize(
    ("text", "address"), [("{}", "172.17.7.127"), ("loadBalancerPool: none", "172.17.7.254")]
)
def test_the_laptop_has_the_last_address_outside_the_pool(text: str, address: str) -> None:
    plan = make_plan(load_spec(text), Path("cluster"), 32)
    assert format_ip(plan_laptop(plan).spec.ip) == address
