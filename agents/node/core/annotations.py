"""The annotations that describe a Node's network to clients of the Kubernetes API.

Upstream's ``spec.podCIDR`` is not used: it is immutable, and other components would act on it.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.net.faults import Impairment

# The subnets of the node's pods, with commas between them.
POD_SUBNETS: Final = "podwire.dev/pod-subnets"
# Links that are not whole, as JSON by the address at the other end:
# {"172.17.4.201": {"fault": "node-0 ↔ node-1 is cut …", "loss": 100, "via": "172.17.4.203"}}.
# ``loss`` is in percent, ``via`` is the node that passes packets on.
LINKS: Final = "podwire.dev/links"


def network_annotations(
    subnets: Iterable[str], faults: Mapping[str, Impairment], detours: Mapping[str, str]
) -> dict[str, str]:
    """The annotations; an empty value means no information.

    ``faults`` and ``detours`` have addresses of machines.
    """
    links: dict[str, dict[str, Any]] = {
        address: {"fault": fault.reason, "loss": fault.loss} for address, fault in faults.items()
    }
    for address, helper in detours.items():
        links.setdefault(address, {})["via"] = helper
    return {
        POD_SUBNETS: ",".join(subnets),
        LINKS: json.dumps(links, sort_keys=True, ensure_ascii=False) if links else "",
    }
