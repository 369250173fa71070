"""The control plane's work on flannel's etcd keys: network configuration and lease removal."""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Final

from podwire.agents.flannel.core.annotations import KEYS
from podwire.agents.flannel.core.lease import format_key, parse_key, parse_value
from podwire.agents.networkpolicy.core.permissions import POLICY_RULES
from podwire.agents.pod_network import ControlPlaneNetwork
from podwire.emulator.base.errors import WireError
from podwire.emulator.base.notices import ETCD, level_of
from podwire.emulator.base.silence import format_left
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.etcd.client import Delete, EtcdClient, EtcdError, Put, mod_revision, version

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.flannel.core.lease import LeaseKey
    from podwire.agents.pod_network import ControlPlane, DaemonEnv

PREFIX: Final = "/coreos.com/network"
CONFIG_KEY: Final = f"{PREFIX}/config".encode()
SUBNETS: Final = f"{PREFIX}/subnets/".encode()
ETCD_RETRY_S: Final = 0.2
LOOKUP_TIMEOUT_S: Final = 5.0
# All nodes of a lost machine fall silent together; they share one list of leases for this long.
LIST_REUSE_S: Final = 2.0
# Writes of one transaction; etcd accepts 128 by default (--max-txn-ops).
MAX_WRITES: Final = 100


class FlannelControlPlane(ControlPlaneNetwork):
    """Writes flannel's network configuration, and logs when a silent node's lease will expire."""

    def __init__(
        self,
        configuration: Mapping[str, object],
        reservations: Iterable[tuple[int, LeaseKey]] = (),
        *,
        network_policies: bool = False,
    ) -> None:
        """``reservations`` are the subnets that are kept for nodes, by their addresses."""
        self.enforces_policies = network_policies
        self._lease_ids: dict[str, list[int]] = {}
        self._listed_until = float("-inf")
        if network_policies:
            self.rules = POLICY_RULES
        self._writes = [
            Put(SUBNETS + format_key(*key).encode(), _unused_reservation(ip))
            for ip, key in reservations
        ]
        # Last, because nodes acquire subnets as soon as it exists.
        document = json.dumps(configuration, separators=(",", ":")).encode()
        self._writes.append(Put(CONFIG_KEY, document))

    def annotation_problem(self, kind: str, key: str, value: str) -> str:
        """Return why an annotation has no effect; "" for those that show a Node's lease."""
        is_ours = kind == "Node" and key in KEYS
        return "" if is_ours else super().annotation_problem(kind, key, value)

    async def run(self, plane: ControlPlane, daemon_env: DaemonEnv) -> None:
        """Write the configuration if there is none; retries until etcd is available."""
        notices = plane.env.server(ETCD)
        async with EtcdClient(
            plane.etcd_endpoints, access=plane.etcd_access, notices=notices
        ) as client:
            while True:
                try:
                    for first in range(0, len(self._writes), MAX_WRITES):
                        writes = self._writes[first : first + MAX_WRITES]
                        await client.txn(compare=[version(CONFIG_KEY) == 0], success=writes)
                except (EtcdError, OSError) as error:
                    plane.env.log.log(
                        level_of(error), "cannot write the network configuration yet: %s", error
                    )
                    await asyncio.sleep(ETCD_RETRY_S)
                else:
                    return

    async def node_silent(self, plane: ControlPlane, name: str, ip: str) -> None:
        """Log when the node's lease expires: flannel has no other failure detection."""
        with contextlib.suppress(EtcdError, OSError):
            async with (
                asyncio.timeout(LOOKUP_TIMEOUT_S),
                EtcdClient(plane.etcd_endpoints, access=plane.etcd_access) as client,
            ):
                if plane.env.clock.monotonic() >= self._listed_until:
                    self._lease_ids = await _lease_ids(client)
                    self._listed_until = plane.env.clock.monotonic() + LIST_REUSE_S
                for lease_id in self._lease_ids.get(ip, ()):
                    left_s = (await client.lease_time_to_live(lease_id)).ttl_s
                    plane.env.log.info(
                        "%s silent; flannel lease expires in %s, then other nodes delete "
                        "their routes to it",
                        name,
                        format_left(max(left_s, 0)),
                    )


async def _lease_ids(client: EtcdClient) -> dict[str, list[int]]:
    """Return the etcd leases of the nodes' subnets, by the nodes' addresses."""
    found: dict[str, list[int]] = {}
    for kv in (await client.get(SUBNETS, prefix=True)).kvs:
        with contextlib.suppress(WireError):
            if kv.lease:
                attrs = parse_value(kv.value)
                for ip in filter(None, (attrs.public_ip, attrs.public_ip6)):
                    found.setdefault(format_ip(ip), []).append(kv.lease)
    return found


def _unused_reservation(ip: int) -> bytes:
    """Return the value of a reservation without backend data; its node adds that when it starts."""
    return json.dumps({"PublicIP": format_ip(ip)}, separators=(",", ":")).encode()


async def enable_families(client: EtcdClient, dual: Mapping[str, object]) -> None:
    """Add the other IP family of ``dual`` to a stored configuration, whose other fields stay."""
    for kv in (await client.get(CONFIG_KEY)).kvs:
        # flanneld reports a configuration that is no JSON object.
        with contextlib.suppress(ValueError, TypeError):
            merged = {**dual, **json.loads(kv.value), "EnableIPv6": True}
            merged.pop("EnableIPv4", None)
            document = json.dumps(merged, separators=(",", ":")).encode()
            await client.put_at(CONFIG_KEY, document, kv.mod_revision)


async def release_leases(client: EtcdClient, ip: int) -> None:
    """Release the leases of a stopped node, so that other nodes delete their routes to it.

    A reservation is configuration: it is kept, and only loses the node's backend data.
    """
    for kv in (await client.get(SUBNETS, prefix=True)).kvs:
        try:
            if parse_value(kv.value).public_ip != ip:
                continue
        except WireError:
            continue  # flanneld ignores it too
        release = Delete(kv.key) if kv.lease else Put(kv.key, _unused_reservation(ip))
        await client.txn(compare=[mod_revision(kv.key) == kv.mod_revision], success=[release])


async def delete_lease(endpoint: str, address: str) -> bool:
    """Delete the lease of the subnet that an address is in; False if there is none."""
    ip = parse_address(address)
    async with EtcdClient([endpoint]) as client:
        for kv in (await client.get(SUBNETS, prefix=True)).kvs:
            key = parse_key(kv.key[len(SUBNETS) :].decode(errors="replace"))
            if key is not None and (ip in key.subnet or ip in (key.ipv6 or ())):
                await client.delete(kv.key)
                return True
    return False
