"""The operator's custom resources, and the definitions that ``-manage-crds`` creates."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.calico.resources import crds
from podwire.emulator.kube.client.addon_kinds import OPERATOR_GROUP
from podwire.emulator.kube.client.resource import Resource

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

INSTALLATIONS: Final = Resource(OPERATOR_GROUP, "v1", "installations", "Installation", False)
API_SERVERS: Final = Resource(OPERATOR_GROUP, "v1", "apiservers", "APIServer", False)
GOLDMANES: Final = Resource(OPERATOR_GROUP, "v1", "goldmanes", "Goldmane", False)
WHISKERS: Final = Resource(OPERATOR_GROUP, "v1", "whiskers", "Whisker", False)
STATUSES: Final = Resource(OPERATOR_GROUP, "v1", "tigerastatuses", "TigeraStatus", False)
# The kinds that users write; the operator reads only the object of each that is called ``DEFAULT``.
SETTINGS: Final = (WHISKERS, GOLDMANES, INSTALLATIONS, API_SERVERS)
DEFAULT: Final = "default"
STORED_POOLS: Final = Resource(crds.GROUP, crds.VERSION, "ippools", "IPPool", False)
# The same objects.  Upstream's role allows changes only through this group.
POOLS: Final = Resource("projectcalico.org", "v3", "ippools", "IPPool", False)


def definitions() -> Iterator[Object]:
    """Yield Calico's definitions and the operator's, whose schemas accept all fields."""
    yield from crds.definitions()
    for kind in (*SETTINGS, STATUSES):
        definition = crds.definition(kind.kind, kind.plural, group=kind.group)
        (version,) = definition["spec"]["versions"]
        fields = version["schema"]["openAPIV3Schema"]["properties"]
        fields["status"] = fields["spec"]
        version["subresources"] = {"status": {}}
        if kind == STATUSES:
            version["additionalPrinterColumns"] = [
                *(_column(each, each, "status") for each in ("Available", "Progressing")),
                _column("Degraded", "Degraded", "status"),
                _column("Since", "Available", "lastTransitionTime") | {"type": "date"},
            ]
        yield definition


def _column(name: str, condition: str, field: str) -> Object:
    path = f".status.conditions[?(@.type=='{condition}')].{field}"
    return {"name": name, "type": "string", "jsonPath": path}
