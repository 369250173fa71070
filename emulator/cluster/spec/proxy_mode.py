"""Reads ``kubeProxy`` of the cluster file."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.emulator.cluster.spec.fields import Fields

# As kube-proxy's own configuration has them.
MODES: Final = ("iptables", "nftables", "ipvs")


def read_mode(fields: Fields, era: str) -> Mode:
    """What kube-proxy programs on nodes; raises UsageError for what it cannot."""
    mode = fields.choice("mode", "iptables", MODES)
    fields.declare("mode", enum=[each for each in MODES if each != "ipvs"])
    fields.refuse_unknown()
    if mode == "ipvs":
        raise UsageError("kubeProxy.mode: ipvs is not emulated (use iptables or nftables)")
    if mode == "nftables" and era != "modern":
        raise UsageError(f"kubeProxy.mode: kube-proxy of {era} had no nftables (use iptables)")
    return "nftables" if mode == "nftables" else "iptables"
