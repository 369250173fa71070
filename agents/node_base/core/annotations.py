"""The annotations that describe a Node's network to clients of the Kubernetes API."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.text.phrases import without_middle
from podwire.emulator.kube.apimachinery.node_annotations import POD_CIDRS, POD_SUBNETS

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.addr import Prefix
    from podwire.emulator.net.faults import Impairment

# Degraded links and detours, as JSON by the address at the other end:
# {"172.17.4.201": {"fault": "node-0 ↔ node-1 is cut …", "loss": 100, "via": "172.17.4.203"}}.
# ``loss`` is in percent, ``via`` is the first relay.
LINKS: Final = "podwire.dev/links"
# Courses search the output of ``kubectl cluster-info dump`` for "cluster-cidr".  With kubeadm, that
# finds a flag of the controller manager's pod; here there is none, but every dump has the Nodes.
CLUSTER_CIDR: Final = "podwire.dev/cluster-cidr"
# All annotations of an object may have 256 KiB.  A fault's description names all of its machines,
# and is repeated for each link, so both its length and the number of links are limited.
MAX_FAULT_TEXT: Final = 160
MAX_LINKS: Final = 300


def pod_cidr_annotation(subnets: Iterable[Prefix], families: Iterable[int]) -> dict[str, str]:
    """Return the annotation that sets ``spec.podCIDRs`` to the first subnet of each family."""
    first = {each.version: each for each in reversed([*subnets])}
    text = ",".join(str(first[version]) for version in families if version in first)
    return {POD_CIDRS: text} if text else {}


def network_annotations(
    subnets: Iterable[str], faults: Mapping[str, Impairment], detours: Mapping[str, str]
) -> dict[str, str]:
    """The annotations; an empty value means no information.

    ``faults`` and ``detours`` have addresses of machines.
    """
    links: dict[str, dict[str, Any]] = {
        address: {"fault": without_middle(fault.reason, MAX_FAULT_TEXT), "loss": fault.loss}
        for address, fault in faults.items()
    }
    for address, helper in detours.items():
        links.setdefault(address, {})["via"] = helper
    links = dict(sorted(links.items())[:MAX_LINKS])
    return {
        POD_SUBNETS: ",".join(subnets),
        LINKS: json.dumps(links, sort_keys=True, ensure_ascii=False) if links else "",
    }
