"""Attributes the flows of proxy pods to their Gateways and Ingress controllers."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.map.core.keys import object_key
from podwire.map.core.scene.entrances import entrances
from podwire.map.core.scene.services import endpoints_by_service

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence


class Proxies:
    """The entrances of a cluster, by the keys of their proxy pods and of the Services in front."""

    def __init__(self, evidence: Evidence) -> None:
        self._entrances: dict[str, list[str]] = {}
        # The keys of the Services and pods behind each entrance.
        self._backends: dict[str, set[str]] = {}
        found = evidence.derived(entrances)
        # The origin has the EndpointSlices of both IP versions.
        pods_of = endpoints_by_service(evidence.origin or evidence) if found else {}
        for entrance in found.values():
            parts = set()
            for front in entrance.fronts:
                service = object_key("service", front)
                parts |= {service, *pods_of.get(service, ())}
            for part in parts:
                self._entrances.setdefault(part, []).append(entrance.key)
            self._backends[entrance.key] = set(entrance.backends)
            for service in entrance.backends:
                self._backends[entrance.key].update(pods_of.get(service, ()))

    def attribute(self, client: str, server: str, service: str) -> tuple[str, str, str]:
        """Return the keys of a flow, with entrances in place of their proxies.

        A proxy stays itself in its other flows, such as those to the API server, and where it
        serves several Gateways between which the addresses do not decide.
        """
        senders = [
            entrance
            for entrance in self._entrances.get(client, ())
            if not self._backends[entrance].isdisjoint((server, service))
        ]
        if len(senders) == 1:
            client = senders[0]
        receivers = self._entrances.get(service) or self._entrances.get(server, [])
        if len(receivers) != 1:
            return client, server, service
        # Another Service that selects the proxies remains a stop on the way.
        return client, receivers[0], "" if service in self._entrances else service
