"""Decides which failures of a running calico-node are traced back to settings, and caches that."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.resources.kinds import resource_prefix
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.calico.cni.plugin import FailedRequest
    from podwire.agents.calico.node.bird import NodeBird
    from podwire.agents.calico.node.reasons import Counterfactuals
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.calico.store.mirror import Mirror
    from podwire.agents.node.config import NodeConfig
    from podwire.emulator.host.control.reasons import Question, Reason

# Of the sessions that are down; the others most likely have the same cause.
MAX_SESSIONS: Final = 4


class Inspector:
    """Explains the lost packets, failed sessions and waiting pods of one node."""

    def __init__(
        self,
        config: NodeConfig,
        settings: CalicoNetworkSettings,
        mirror: Mirror,
        birds: Mapping[int, NodeBird],
    ) -> None:
        self._config, self._settings, self._mirror, self._birds = config, settings, mirror, birds
        self._batch: Counterfactuals | None = None
        # The map inspects a node twice a second, so the last result is kept with its inputs.
        self._last: tuple[object, list[Misconfiguration]] = None, []

    def _counterfactuals(self) -> Counterfactuals:
        """Return those of the present control request."""
        from podwire.agents.calico.node.reasons import Counterfactuals

        if self._batch is None:
            is_strict = not all(self._sessions().values())
            items = self._mirror.items
            self._batch = Counterfactuals(self._config, self._settings, items, is_strict=is_strict)
            asyncio.get_running_loop().call_soon(setattr, self, "_batch", None)
        return self._batch

    def _sessions(self) -> dict[int, bool]:
        """Return whether each session is up, by neighbor; one that birdc has disabled counts so."""
        speakers = filter(None, (each.speaker for each in self._birds.values()))
        peers = (peer for each in speakers for peer in each.peers.values())
        return {peer.config.neighbor: bool(peer.session or not peer.enabled) for peer in peers}

    def of_traffic(self, question: Question) -> list[Reason]:
        """Return the setting because of which packets are lost, if there is one."""
        reason = self._counterfactuals().of_traffic(question)
        return [reason] if reason else []

    def of_sessions(self) -> list[Misconfiguration]:
        """Return the settings because of which sessions are down or missing."""
        sessions = self._sessions()
        down = [ip for ip, is_up in sessions.items() if not is_up]
        routers = [ip for ip in self._needed_routers() if not sessions.get(ip)]
        if not (down or routers):
            return []
        endpoints = resource_prefix("WorkloadEndpoint")
        items = self._mirror.items.items()
        revisions = [each.revision for key, each in items if not key.startswith(endpoints)]
        if (inputs := (down, routers, revisions)) != self._last[0]:
            self._last = inputs, [*self._of_sessions(down, routers)]
        return self._last[1]

    def of_pod(self, failed_request: FailedRequest | None) -> list[Misconfiguration]:
        """Return the setting because of which a pod has got no address, if there is one."""
        reason = self._counterfactuals().of_address(failed_request) if failed_request else None
        return [_reported(reason)] if reason else []

    def _needed_routers(self) -> Iterator[int]:
        """Yield the addresses of the rack's routers, unless users have chosen another design."""
        config, items = self._config, self._mirror.items
        if not self._settings.as_per_rack or not items:
            return

        def values(kind: str, field: str) -> list[object]:
            prefix = resource_prefix(kind)
            return [dig(items[key].value, "spec", field) for key in items if key.startswith(prefix)]

        has_mesh = False not in values("BGPConfiguration", "nodeToNodeMeshEnabled")
        has_vxlan = all(each not in (None, "Never") for each in values("IPPool", "vxlanMode"))
        if has_mesh or has_vxlan or any(values("BGPPeer", "peerSelector")):
            return
        for nic in config.machine.interfaces:
            for port in config.topology.ports[nic.segment]:
                addresses = port.interface.addresses if port.machine.speaks_bgp else ()
                yield from (each.ip for each in addresses if ip_version(each.ip) in config.families)

    def _of_sessions(self, down: list[int], routers: list[int]) -> Iterator[Misconfiguration]:
        machines = self._config.topology.by_address
        # A wrong peerIP also explains the session with an address that no machine has.
        unknown = [format_ip(ip) for ip in down if ip not in machines]
        found: dict[Reason, list[int]] = {}
        for ip in [ip for ip in dict.fromkeys((*routers, *down)) if ip in machines][:MAX_SESSIONS]:
            explain = self._counterfactuals().of_session
            if reason := explain(ip_version(ip), machines[ip].name, is_needed=ip in routers):
                found.setdefault(reason, []).append(ip)
        for reason, ips in found.items():
            # A cause that all examined sessions share applies to the others too.
            peers = down if len(ips) == MAX_SESSIONS else ips
            names = [*(machines[ip].name for ip in peers if ip in machines), *unknown]
            yield _reported(reason)._replace(peers=names, needs_failed_session=ips[0] in down)


def _reported(reason: Reason) -> Misconfiguration:
    """Return a reason with the first of its commands; the next inspection finds the rest."""
    kind, cause, remedy, commands, *_ = reason
    return Misconfiguration(kind, cause, remedy, is_local=False, command=commands[0])
