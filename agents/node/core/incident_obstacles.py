"""Why an incident cannot have an effect on a node as it is configured now."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import DNS_RACE, INVALID_RESET, SNAT_RACE, VXLAN_CHECKSUM
from podwire.emulator.net.stack.devices.qdisc import TX_CHECKSUM, is_on
from podwire.emulator.net.stack.netfilter.conntrack.settings import TCP_BE_LIBERAL
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables_save

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs

_PREDICTABLE_SNAT: Final = re.compile(r" -j (MASQUERADE|SNAT)(?!\S)(?!.*--random-fully)")


def _nat_rules(ns: NetNs) -> str:
    """Return the nat tables of both IP versions, as iptables-save prints them."""
    filters = filter(None, (ns.netfilter, ns.netfilter.v6))
    return "".join(run_iptables_save(each, ("-t", "nat")).stdout for each in filters)


def obstacle(incident: str, ns: NetNs, *, has_cluster_dns: bool) -> str:
    """Return the reason, or "" if packets can trigger the incident."""
    if incident == DNS_RACE and not has_cluster_dns:
        return "pods use no DNS Service"
    if incident == INVALID_RESET and ns.sysctl.get(TCP_BE_LIBERAL):
        return "nf_conntrack_tcp_be_liberal is set"
    if incident == SNAT_RACE and not _PREDICTABLE_SNAT.search(_nat_rules(ns)):
        return "there is no MASQUERADE or SNAT rule without --random-fully"
    if incident == VXLAN_CHECKSUM:
        devices = [each for each in ns.devices.values() if each.kind == "vxlan"]
        if not devices:
            return "there is no VXLAN device (flannel has one, and Calico with vxlanMode)"
        if not any(is_on(each, TX_CHECKSUM) for each in devices):
            return "the VXLAN device's checksum offload is off"
    return ""
