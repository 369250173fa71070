"""Reads ``kubeProxy`` of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.emulator.base.eras import Era
    from podwire.emulator.cluster.spec.fields import Fields

# As kube-proxy's own configuration has them.
MODES: Final = ("iptables", "nftables", "ipvs")


def read_mode(fields: Fields, era: Era) -> Mode:
    """What kube-proxy programs on nodes; raises UsageError for what it cannot."""
    mode = fields.choice("mode", "iptables", MODES)
    fields.declare("mode", enum=[each for each in MODES if each != "ipvs"])
    fields.refuse_unknown()
    if mode == "ipvs":
        raise UsageError("kubeProxy.mode: ipvs is not emulated (use iptables or nftables)")
    if mode == "nftables" and not era.kube_proxy.has_nftables:
        raise UsageError(f"kubeProxy.mode: kube-proxy of {era.name} had no nftables (use iptables)")
    return "nftables" if mode == "nftables" else "iptables"
