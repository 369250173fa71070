"""The state of a peer as ``weave report`` prints it; ``status.py`` renders it as text."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.weave.core.mesh.names import describe, format_name
from podwire.agents.weave.core.mesh.targets import TargetState
from podwire.emulator.kube.apimachinery.times import rfc3339
from podwire.emulator.net.addr import format_ip, format_mac

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.core.ipam.allocator import Allocator
    from podwire.agents.weave.core.mesh.connection import Connection
    from podwire.agents.weave.core.mesh.mesh import Mesh

VERSION: Final = "2.8.1"
# What a container is called that has the bridge's address.
EXPOSE: Final = "weave:expose"


def make_report(
    mesh: Mesh, allocator: Allocator, wall_time: Callable[[float], float]
) -> dict[str, Any]:
    """Return the report; ``wall_time`` converts the mesh's time to seconds since 1970."""
    return {
        "Ready": bool(allocator.ring.entries),
        "Version": VERSION,
        "VersionCheck": "version check update disabled",
        "Router": _router(mesh, lambda at: rfc3339(wall_time(at))),
        "IPAM": ipam_report(mesh, allocator),
    }


def connections_report(mesh: Mesh, wall_time: Callable[[float], float]) -> list[dict[str, Any]]:
    """Return the section ``Router.Connections``; the full report has those of all peers."""
    return _connections(mesh, lambda at: rfc3339(wall_time(at)))


def _nickname(mesh: Mesh, name: int) -> str:
    peer = mesh.topology.get(name)
    return "" if peer is None else peer.nickname


def _router(mesh: Mesh, time: Callable[[float], str]) -> dict[str, Any]:
    own, settings = mesh.topology.own, mesh.settings
    peers = mesh.topology.all()
    return {
        "Protocol": "weave",
        "ProtocolMinVersion": 1,
        "ProtocolMaxVersion": 2,
        "Encryption": settings.password is not None,
        "PeerDiscovery": settings.discovery,
        "Name": format_name(own.name),
        "NickName": own.nickname,
        "Port": settings.port,
        "Peers": [
            {
                "Name": format_name(peer.name),
                "NickName": peer.nickname,
                "UID": peer.uid,
                "ShortID": peer.short_id or 0,
                "Version": peer.version,
                "Connections": [
                    {
                        "Name": format_name(link.peer),
                        "NickName": _nickname(mesh, link.peer),
                        "Address": mesh.shown_address(link.address),
                        "Outbound": link.is_outbound,
                        "Established": link.is_established,
                    }
                    for link in peer.connections
                ],
            }
            for peer in peers
        ],
        "UnicastRoutes": [
            {"Dest": format_name(name), "Via": format_name(0 if name == own.name else hop)}
            for name, hop in sorted(mesh.routes.unicast.items())
        ],
        "BroadcastRoutes": [
            {
                "Source": format_name(peer.name),
                "Via": [format_name(hop) for hop in mesh.routes.broadcast(peer.name)] or None,
            }
            for peer in peers
        ],
        "Connections": _connections(mesh, time),
        "TerminationCount": mesh.terminations,
        "Targets": [mesh.shown_address(text) for text in sorted(mesh.targets.peers)],
        "OverlayDiagnostics": {"sleeve": None},
        "TrustedSubnets": [str(subnet) for subnet in settings.trusted_subnets],
        "Interface": "vethwe-pcap (via pcap)",
        "CaptureStats": {},
        "MACs": [
            {
                "Mac": format_mac(mac),
                "Name": format_name(int.from_bytes(known.peer, "big")),
                "NickName": _nickname(mesh, int.from_bytes(known.peer, "big")),
                "LastSeen": time(known.seen_at),
            }
            for mac, known in sorted(mesh.data_plane.switch.macs.items())
        ],
    }


def _connections(mesh: Mesh, time: Callable[[float], str]) -> list[dict[str, Any]]:
    """The connections, and the addresses that are tried."""
    found = [_connection(mesh, connection) for connection in mesh.connections.values()]
    for address, target in mesh.targets.by_address.items():
        if target.state is TargetState.ATTEMPTING:
            state, info = ("retrying", target.error) if target.error else ("connecting", "")
        elif target.state is TargetState.WAITING:
            retry = "never" if target.try_at is None else time(target.try_at)
            state, info = "failed", f"{target.error}, retry: {retry}"
            if not target.error:
                state, info = "waiting", f"until: {retry}"
        else:
            continue
        found.append(
            {
                "Address": mesh.shown_address(address),
                "Outbound": True,
                "State": state,
                "Info": info,
                "Attrs": None,
            }
        )
    return sorted(found, key=lambda each: str(each["Address"]))


def _connection(mesh: Mesh, connection: Connection) -> dict[str, Any]:
    assert connection.peer is not None
    info = f"{'sleeve':<6} {describe(connection.peer.name, connection.peer.nickname)}"
    attributes: dict[str, Any] = {"name": "sleeve"}
    if connection.sleeve is not None:
        attributes["mtu"] = connection.sleeve.mtu
    if mesh.settings.password is not None:
        info = f"{'encrypted' if connection.is_encrypted else 'unencrypted':<11} {info}"
        if connection.is_encrypted:
            attributes["encrypted"] = True
    return {
        "Address": mesh.shown_address(connection.address),
        "Outbound": connection.is_outbound,
        "State": "established" if connection.is_established else "pending",
        "Info": info,
        "Attrs": attributes,
    }


def ipam_report(mesh: Mesh, allocator: Allocator) -> dict[str, Any]:
    """Return the section ``IPAM``."""
    vote: Mapping[str, Any] | None = None
    if allocator.is_voting:
        vote = {"Elector": False, "KnownNodes": 0, "Quorum": 0}
        if allocator.vote is not None:
            known = len(allocator.vote.claims)
            vote = {"Elector": True, "KnownNodes": known, "Quorum": allocator.vote.quorum}
    return {
        "Paxos": vote,
        "Range": str(allocator.pool),
        "RangeNumIPs": allocator.pool.size,
        "ActiveIPs": sum(len(addresses) for addresses in allocator.owned.values()),
        "DefaultSubnet": str(allocator.pool),
        "Entries": [
            {
                "Token": format_ip(entry.token),
                "Size": size,
                "Peer": format_name(entry.peer),
                "Nickname": allocator.nicknames.get(entry.peer, ""),
                "IsKnownPeer": mesh.topology.get(entry.peer) is not None,
                "Version": entry.version,
            }
            for entry, size in allocator.ring.sizes()
        ],
        "PendingClaims": [
            {"Ident": claim.ident, "CIDR": str(claim.address)} for claim in allocator.claims
        ],
        "PendingAllocates": [request.ident for request in allocator.waiting],
    }
