"""How the control plane tells the nodes which of them announces a LoadBalancer Service.

The control plane elects the node, and writes the result to the Service twice, in one update.  The
condition ``podwire.dev/Announced`` has a message for users.  A condition allows no further fields,
so the annotation ``podwire.dev/announcement`` has the same facts for programs, as JSON::

    message: announcing from node "node-1" with protocol "layer2" on eth1
    annotation: {"node":"node-1","interfaces":["eth1"],"message_crc":...}

Speakers and diagnosis read these facts with ``announcement_of``.  Users can copy annotations from
one Service to another with a manifest, but not conditions.  An annotation therefore counts only
together with the message whose checksum it has.

See ``kube/metallb/roster.py`` for the failover.
"""

from __future__ import annotations

import binascii
import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import condition_of, dig

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.emulator.kube.client.resource import Resource

# The type of a Service's condition, and the annotation that accompanies it.
ANNOUNCED: Final = "podwire.dev/Announced"
ANNOUNCEMENT: Final = "podwire.dev/announcement"
# The annotation in which a Node's speaker lists the peers of its established sessions.
BGP_PEERS: Final = "podwire.dev/established-bgp-peers"
# The end of a condition's message, which diagnosis leaves out when it quotes the message.
SEE_DIAGNOSE: Final = "see podwire diagnose"
# Errors of a speaker's BGP sessions.
OFF_LINK: Final = "the peer is on no link of this node, and ebgpMultiHop is not set"
TAKEN: Final = "the router accepts one session per address, and the pod network peers with it"


class NetworkRoutes(NamedTuple):
    """The setting with the ranges that a pod network announces to routers, in place of MetalLB.

    ``ranges`` reads them from an object of ``resource``; ``setting`` names the field for users.
    """

    resource: Resource
    ranges: Callable[[Mapping[str, Any]], Iterable[str]]
    setting: str


class Announcement(NamedTuple):
    """The facts behind a Service's condition; the names are the keys of its annotation."""

    # The Node that answers ARP or NDP, if any.
    node: str = ""
    # The interfaces on which it answers; none stands for all.
    interfaces: tuple[str, ...] = ()
    # The nodes that have lost contact with it and answer too, as an abridged list for messages.
    rivals: str = ""
    # If an announcement fails for lack of speaker pods, a clause that names their nodes.
    missing_speakers: str = ""
    # Whether some node is to announce the address by BGP, even if it cannot yet.
    uses_bgp: bool = False
    # The pod network's setting to which the pool must be added, so that routers learn the address.
    pool_setting: str = ""

    def annotation(self, message: str) -> str:
        """Return the annotation that accompanies a condition with this message."""
        fields = {name: value for name, value in self._asdict().items() if value}
        fields["message_crc"] = _checksum(message)
        return json.dumps(fields, separators=(",", ":"))


def announcement_of(service: Mapping[str, Any]) -> Announcement:
    """Return the facts behind a Service's condition; they are empty if it has none."""
    condition = announced_condition(service)
    if not condition:
        return Announcement()
    annotation = dig(service, "metadata", "annotations", ANNOUNCEMENT) or ""
    announcement = _read_annotation(annotation, condition.get("message", ""))
    if announcement is None:
        return _from_stored_condition(condition)
    return announcement


def _read_annotation(annotation: str, message: str) -> Announcement | None:
    """Parse an annotation; return None if it is damaged or was written for another message."""
    try:
        fields = json.loads(annotation)
        if fields["message_crc"] != _checksum(message):
            return None
        return Announcement(
            node=str(fields.get("node", "")),
            interfaces=tuple(map(str, fields.get("interfaces", ()))),
            rivals=str(fields.get("rivals", "")),
            missing_speakers=str(fields.get("missing_speakers", "")),
            uses_bgp=bool(fields.get("uses_bgp")),
            pool_setting=str(fields.get("pool_setting", "")),
        )
    except ValueError, TypeError, KeyError, RecursionError:
        return None


def _checksum(message: str) -> int:
    return binascii.crc32(message.encode(errors="replace"))


def _from_stored_condition(condition: Mapping[str, Any]) -> Announcement:
    """Derive the facts from a condition that a release before 0.4.0 stored without an annotation.

    Such a condition is read until the resumed control plane has annotated the Service.  The phrases
    are those of the stored data, and must not follow changes of today's messages.
    """
    message = condition.get("message", "")
    clauses = message.split("; ")
    node, interfaces, rivals = "", "", ""
    appointment, is_layer_2, limit = clauses[0].partition('" with protocol "layer2"')
    if is_layer_2 and condition.get("status") == "True":
        node = appointment.removeprefix('announcing from node "')
        interfaces = limit.removeprefix(" on ")
    for clause in clauses:
        if clause.startswith("the speakers have lost contact"):
            rivals = clause.partition(" is also announced from ")[2]
    missing_speakers = [clause for clause in clauses if "no speaker pod runs on" in clause]
    bgp_phrases = ('protocol "bgp"', "has an established BGP session", "waits for a Community")
    return Announcement(
        node=node,
        interfaces=tuple(interfaces.split(",")) if interfaces else (),
        rivals=rivals,
        missing_speakers=missing_speakers[0] if missing_speakers else "",
        uses_bgp=any(phrase in message for phrase in bgp_phrases),
        pool_setting=message.partition("; add the pool to ")[2],
    )


def announcing_node(service: Mapping[str, Any]) -> str:
    """Return the name of the Node that answers ARP for a Service, or "" if none does."""
    return announcement_of(service).node


def uses_bgp(service: Mapping[str, Any]) -> bool:
    """Return whether some node is to announce a Service by BGP, even if it cannot yet."""
    return announcement_of(service).uses_bgp


def is_unannounced(service: Mapping[str, Any]) -> bool:
    """Return whether a Service has an address that no node announces."""
    return announced_condition(service).get("status") == "False"


def speaker_fails(service: Mapping[str, Any]) -> bool:
    """Return whether a Service lacks a speaker pod, or several speakers answer for it."""
    announcement = announcement_of(service)
    return bool(announcement.missing_speakers or announcement.rivals)


def established_peers(node: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the peers with which a Node's speaker has reported a session."""
    text = (node["metadata"].get("annotations") or {}).get(BGP_PEERS, "")
    return tuple(filter(None, text.split(",")))


def announced_condition(service: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a Service's condition; it is empty if there is none."""
    return condition_of(service, ANNOUNCED) or {}


def addresses_of(service: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the addresses that a Service has from a load balancer."""
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    return tuple(each["ip"] for each in ingress if each.get("ip"))
