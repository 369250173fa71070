"""The output of ``weave status``, rendered from the report like upstream's templates."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    Report = Mapping[str, Any]

CONNECTION_STATES: Final = ("established", "pending", "retrying", "failed", "connecting")
LINK_STATES: Final = ("established", "pending")


def _fields(*fields: tuple[str, object]) -> str:
    return "".join(f"{label:>15}: {value}\n" for label, value in fields)


def _counts(states: Iterable[str], order: tuple[str, ...]) -> str:
    counts = Counter(states)
    return ", ".join(f"{counts[state]} {state}" for state in order if counts[state])


def _link_state(link: Mapping[str, Any]) -> str:
    return "established" if link["Established"] else "pending"


def render_overview(report: Report) -> str:
    """``weave status``."""
    router, ipam = report["Router"], report["IPAM"]
    connections = _counts((each["State"] for each in router["Connections"]), CONNECTION_STATES)
    links = _counts(
        (_link_state(link) for peer in router["Peers"] for link in peer["Connections"]), LINK_STATES
    )
    versions = f"{router['ProtocolMinVersion']}..{router['ProtocolMaxVersion']}"
    text = _fields(("Version", f"{report['Version']} ({report['VersionCheck']})")) + "\n"
    text += _fields(
        ("Service", "router"),
        ("Protocol", f"{router['Protocol']} {versions}"),
        ("Name", f"{router['Name']}({router['NickName']})"),
        ("Encryption", "enabled" if router["Encryption"] else "disabled"),
        ("PeerDiscovery", "enabled" if router["PeerDiscovery"] else "disabled"),
        ("Targets", len(router["Targets"])),
        ("Connections", _with(len(router["Connections"]), connections)),
        ("Peers", _with(len(router["Peers"]), f"with {links} connections" if links else "")),
        ("TrustedSubnets", ", ".join(router["TrustedSubnets"]) or "none"),
    )
    return f"{text}\n" + _fields(
        ("Service", "ipam"),
        ("Status", ipam_status(ipam)),
        ("Range", ipam["Range"]),
        ("DefaultSubnet", ipam["DefaultSubnet"]),
    )


def _with(count: int, details: str) -> str:
    return f"{count} ({details})" if details else str(count)


def ipam_status(ipam: Mapping[str, Any]) -> str:
    """The state of address allocation in a few words."""
    vote = ipam["Paxos"]
    if ipam["Entries"]:
        if not any(entry["Size"] and entry["IsKnownPeer"] for entry in ipam["Entries"]):
            return "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead"
        return "waiting for IP(s) to become available" if ipam["PendingAllocates"] else "ready"
    if vote is None:
        return "idle"
    if not vote["Elector"]:
        return "priming"
    return f"awaiting consensus (quorum: {vote['Quorum']}, known: {vote['KnownNodes']})"


def _arrow(connection: Mapping[str, Any]) -> str:
    return "->" if connection["Outbound"] else "<-"


def render_connections(report: Report) -> str:
    """``weave status connections``."""
    lines = []
    for each in report["Router"]["Connections"]:
        attributes = "".join(
            f"{key}={_go(value)}"
            for key, value in sorted((each["Attrs"] or {}).items())
            if key != "name"
        )
        start = f"{_arrow(each)} {each['Address']:<21} {each['State']:<11}"
        lines.append(f"{start} {each['Info']} {attributes}\n")
    return "".join(lines)


def _go(value: object) -> object:
    return str(value).lower() if isinstance(value, bool) else value


def render_peers(report: Report) -> str:
    """``weave status peers``."""
    lines = []
    for peer in report["Router"]["Peers"]:
        lines.append(f"{peer['Name']}({peer['NickName']})\n")
        for link in peer["Connections"]:
            name = f"{link['Name']}({link['NickName']})"
            lines.append(
                f"   {_arrow(link)} {link['Address']:<21} {name:<37} {_link_state(link)}\n"
            )
    return "".join(lines)


def render_ipam(report: Report) -> str:
    """``weave status ipam``: how many addresses each peer owns."""
    ipam, own = report["IPAM"], report["Router"]["Name"]
    sizes: dict[str, int] = {}
    peers: dict[str, Mapping[str, Any]] = {}
    for entry in ipam["Entries"]:
        sizes[entry["Peer"]] = sizes.get(entry["Peer"], 0) + entry["Size"]
        peers[entry["Peer"]] = entry
    lines = []
    for name in sorted(sizes, key=lambda name: (name != own, peers[name]["Nickname"], name)):
        entry = peers[name]
        note = "" if entry["IsKnownPeer"] else "- unreachable!"
        if name == own:
            note = f"({ipam['ActiveIPs']} active)"
        share = 100 * sizes[name] / ipam["RangeNumIPs"]
        title = f"{name}({entry['Nickname']})"
        lines.append(f"{title:<37} {sizes[name]:8} IPs ({share:04.1f}% of total) {note}\n")
    return "".join(lines)


def render_targets(report: Report) -> str:
    """``weave status targets``."""
    return "".join(f"{target}\n" for target in report["Router"]["Targets"])


# The part of the state after "weave status" → its text.
TEXTS: Final[Mapping[str, Callable[[Report], str]]] = {
    "": render_overview,
    "targets": render_targets,
    "connections": render_connections,
    "peers": render_peers,
    "ipam": render_ipam,
}
