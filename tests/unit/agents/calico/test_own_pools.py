"""Which pool follows a supplied one, and which containers ask for that."""

from __future__ import annotations

import pytest

from podwire.agents.calico.node.own_pools import successor
from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.node.system_pod import COMMAND, own_versions
from podwire.agents.calico.resources.net import read_cidr
from podwire.agents.calico.resources.supplied_pools import is_supplied, marked
from podwire.agents.calico.resources.validation.resource import checked
from podwire.agents.calico.settings import FirstPool


def pool(cidr: str, vxlan: str = "Always") -> FirstPool:
    return FirstPool(read_cidr(cidr), 122 if ":" in cidr else 26, "Never", vxlan, nat_outgoing=True)


SUPPLIED = marked(default_pool(pool("10.1.0.0/16", "Never")))


def test_defaults_are_no_edit() -> None:
    assert is_supplied(checked(SUPPLIED))
    assert not is_supplied(SUPPLIED | {"spec": SUPPLIED["spec"] | {"natOutgoing": False}})


@pytest.mark.parametrize(
    ("wanted", "other", "is_kept"),
    [
        ("10.2.0.0/16", "fd00::/48", True),
        ("10.2.0.0/16", "10.3.0.0/16", False),
        ("10.1.0.0/16", "10.3.0.0/16", True),
        ("fd01::/48", "fd00::/48", False),
    ],
)
def test_a_new_range_needs_a_family_without_other_pools(
    wanted: str, other: str, is_kept: bool
) -> None:
    found = successor(SUPPLIED, [pool(wanted)], [SUPPLIED, default_pool(pool(other))])
    assert found == (default_pool(pool(wanted)) if is_kept else None)


@pytest.mark.parametrize(
    ("env", "versions"),
    [
        ({}, []),
        ({"CALICO_IPV4POOL_IPIP": "Always"}, [4]),
        ({"CALICO_IPV6POOL_VXLAN": "Never"}, [6]),
        ({"CALICO_IPV6POOL_VXLAN": "Never", "FELIX_IPV6SUPPORT": "false"}, []),
        ({"NO_DEFAULT_POOLS": "true"}, [4, 6]),
    ],
)
def test_only_the_users_container_describes_pools(env: dict[str, str], versions: list[int]) -> None:
    assert own_versions(["calico-node"], env) == versions
    assert own_versions(COMMAND, env) is None
