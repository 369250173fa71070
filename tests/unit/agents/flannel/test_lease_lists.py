"""A list of the leases is current, although unchanged ones are not parsed again."""

from __future__ import annotations

import logging
from types import SimpleNamespace
from typing import Any

from podwire.agents.flannel.core.lease import LeaseAttrs, format_value
from podwire.agents.flannel.node.registry import LeaseRegistry
from podwire.emulator.base.clock import real_clock
from podwire.emulator.base.eras import ERAS


def stored(subnet: str, public_ip: int, revision: int) -> SimpleNamespace:
    key, value = f"/net/subnets/{subnet}-24".encode(), format_value(LeaseAttrs(public_ip))
    return SimpleNamespace(key=key, value=value, lease=0, mod_revision=revision)


async def test_a_second_list_has_what_has_changed_since_the_first() -> None:
    kvs = [stored("10.2.1.0", 1, 1), stored("10.2.2.0", 2, 2), stored("10.2.3.0", 3, 3)]

    async def get(key: bytes, *, prefix: bool) -> SimpleNamespace:
        return SimpleNamespace(kvs=kvs, revision=kvs[-1].mod_revision)

    client: Any = SimpleNamespace(get=get)
    registry = LeaseRegistry(
        client,
        "/net",
        behavior=ERAS["modern"].flannel,
        ttl_s=60,
        clock=real_clock(),
        log=logging.getLogger(),
    )
    first, _ = await registry.leases()
    kvs[1:] = [stored("10.2.2.0", 9, 4)]
    second, _ = await registry.leases()
    assert [lease.attrs.public_ip for lease in second] == [1, 9]
    assert second[0] is first[0]
