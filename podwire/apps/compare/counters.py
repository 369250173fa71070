"""Counts the control traffic of a pod network with rules in each node's firewall.

The rules have no target: they only count.  Pod packets either bypass OUTPUT or are absent while no
ping runs.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

ETCD: Final = "etcd"
_SENT: Final = re.compile(r"-A OUTPUT -o \S+ -c ")
_FROM_ETCD: Final = re.compile(r"-A PREROUTING -i \S+ -p tcp -m tcp --sport ")


class Traffic(NamedTuple):
    """What a machine has sent for its pod network, without the packets of pods."""

    octets: int
    packets: int


def rules(
    api_port: int, etcd_port: int, device: str, program: str = "iptables"
) -> Sequence[Sequence[str]]:
    """The commands that begin to count; requests to the API server are the same on all networks."""
    table = (program, "-t", "raw", "-A")
    return (
        (*table, "OUTPUT", "-o", device, "-p", "tcp", "--dport", str(api_port), "-j", "ACCEPT"),
        (*table, "OUTPUT", "-o", device),
        (*table, "PREROUTING", "-i", device, "-p", "tcp", "--sport", str(etcd_port)),
    )


# The arguments with which iptables and ip6tables list the counters.
READ: Final = ("-t", "raw", "-S", "-v")


def parse(text: str) -> tuple[Traffic, Traffic]:
    """What a node has sent, and what etcd has sent to it, from the output of READ."""
    sent = from_etcd = Traffic(0, 0)
    for line in text.splitlines():
        packets, octets = line.rpartition(" -c ")[2].split()[:2] if " -c " in line else ("0", "0")
        if _SENT.match(line):
            sent = Traffic(sent.octets + int(octets), sent.packets + int(packets))
        elif _FROM_ETCD.match(line):
            from_etcd = Traffic(from_etcd.octets + int(octets), from_etcd.packets + int(packets))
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
