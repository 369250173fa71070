"""Counts the control traffic of a pod network with rules in each node's firewall.

The rules have no target: they only count.  Pod packets either bypass OUTPUT or are absent while no
ping runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

ETCD: Final = "etcd"
_SENT: Final = "-A OUTPUT -o eth0 -c "
_FROM_ETCD: Final = "-A PREROUTING -i eth0 -p tcp -m tcp --sport "


class Traffic(NamedTuple):
    """What a machine has sent for its pod network, without the packets of pods."""

    octets: int
    packets: int


def rules(api_port: int, etcd_port: int) -> Sequence[Sequence[str]]:
    """The commands that begin to count; requests to the API server are the same on all networks."""
    table = ("iptables", "-t", "raw", "-A")
    return (
        (*table, "OUTPUT", "-o", "eth0", "-p", "tcp", "--dport", str(api_port), "-j", "ACCEPT"),
        (*table, "OUTPUT", "-o", "eth0"),
        (*table, "PREROUTING", "-i", "eth0", "-p", "tcp", "--sport", str(etcd_port)),
    )


READ: Final = ("iptables", "-t", "raw", "-S", "-v")


def parse(text: str) -> tuple[Traffic, Traffic]:
    """What a node has sent, and what etcd has sent to it, from the output of READ."""
    sent = from_etcd = Traffic(0, 0)
    for line in text.splitlines():
        packets, octets = line.rpartition(" -c ")[2].split()[:2] if " -c " in line else ("0", "0")
        if line.startswith(_SENT):
            sent = Traffic(int(octets), int(packets))
        elif line.startswith(_FROM_ETCD):
            from_etcd = Traffic(int(octets), int(packets))
    return sent, from_etcd


def by_machine(texts: Mapping[str, str], *, uses_etcd: bool) -> dict[str, Traffic]:
    """What each machine has sent, from the output of each node."""
    found = {name: parse(text) for name, text in texts.items()}
    machines = {name: sent for name, (sent, _) in found.items()}
    if uses_etcd:
        answers = [received for _, received in found.values()]
        machines[ETCD] = Traffic(
            sum(each.octets for each in answers), sum(each.packets for each in answers)
        )
    return machines
