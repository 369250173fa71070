"""Deletes the rules that kube-proxy wrote in another mode, as it does when it starts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.kubeproxy.core import names

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter

# KUBE-FIREWALL stays, as upstream: the kubelet also owns it.
_CHAINS: Final = (
    *(names.SERVICES, names.EXTERNAL_SERVICES, names.NODEPORTS, names.POSTROUTING),
    *(names.MARK_MASQ, names.FORWARD, names.PROXY_FIREWALL, names.CANARY),
)


def remove_other_mode(netfilter: Netfilter, mode: Mode) -> None:
    """Delete what does not belong to ``mode``, in the IP version of ``netfilter``."""
    if mode == "iptables":
        if netfilter.nftables is not None and "kube-proxy" in netfilter.nftables.tables:
            netfilter.nftables.delete_table("kube-proxy")
        return
    for table in netfilter.snapshot():
        found = (chain.name for chain in table.chains)
        own = dict.fromkeys(n for n in found if n in _CHAINS or names.is_service_chain(n))
        if not own:
            continue
        lines = [f"*{table.name}", *(f":{name} - [0:0]" for name in own)]
        lines += [
            f"-D {chain.name} {rule.text}"
            for chain in table.chains
            if chain.name not in own
            for rule in chain.rules
            if rule.text.rpartition(" ")[2] in own
        ]
        netfilter.restore("\n".join((*lines, *(f"-X {name}" for name in own), "COMMIT\n")))
