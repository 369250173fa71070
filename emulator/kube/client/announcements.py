"""The condition of a LoadBalancer Service that names the node which answers ARP for its address.

The control plane elects the node and writes the condition; each node's speaker reads it.  See
``kube/metallb/roster.py`` for the failover.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import condition_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.emulator.kube.client.resource import Resource

ANNOUNCED: Final = "podwire.dev/Announced"
# The annotation in which a Node's speaker lists the peers of its established sessions.
BGP_PEERS: Final = "podwire.dev/established-bgp-peers"
# Parts of the condition's message and of sessions' errors, by which others recognize them.
BY_BGP: Final = 'protocol "bgp"'
SEE_DIAGNOSE: Final = "see podwire diagnose"
NO_SESSION: Final = "no selected node has an established BGP session"
NO_COMMUNITY: Final = "a BGPAdvertisement waits for a Community"
ADD_POOL: Final = "the pod network has the routers' sessions; add the pool to "
NO_SPEAKER: Final = "no speaker pod runs on"
SPLIT: Final = "the speakers have lost contact, so the address is also announced from"
OFF_LINK: Final = "the peer is on no link of this node, and ebgpMultiHop is not set"
TAKEN: Final = "the router accepts one session per address, and the pod network peers with it"


class NetworkRoutes(NamedTuple):
    """The setting with the ranges that a pod network announces to routers, in place of MetalLB.

    ``ranges`` reads them from an object of ``resource``; ``setting`` names the field for users.
    """

    resource: Resource
    ranges: Callable[[Mapping[str, Any]], Iterable[str]]
    setting: str


def announcement(node: str, interfaces: Sequence[str] = ()) -> str:
    """Return MetalLB's event, with which the condition begins; "; " separates what follows."""
    text = f'announcing from node "{node}" with protocol "layer2"'
    return f"{text} on {','.join(interfaces)}" if interfaces else text


def announcing_node(service: Mapping[str, Any]) -> str:
    """Return the name of the Node that answers ARP for a Service, or "" if none does."""
    first = _message(service).partition("; ")[0]
    node = first.partition('"')[2].partition('"')[0]
    return node if first.startswith(announcement(node)) else ""


def announcing_interfaces(service: Mapping[str, Any]) -> list[str]:
    """Return the interfaces on which that node answers; none stands for all."""
    names = _message(service).partition("; ")[0].partition('" on ')[2]
    return names.split(",") if names else []


def uses_bgp(service: Mapping[str, Any]) -> bool:
    """Return whether some node is to announce a Service by BGP, even if it cannot yet."""
    message = announced_condition(service).get("message", "")
    return any(part in message for part in (BY_BGP, NO_SESSION, NO_COMMUNITY))


def is_unannounced(service: Mapping[str, Any]) -> bool:
    """Return whether a Service has an address that no node announces."""
    return announced_condition(service).get("status") == "False"


def speaker_fails(service: Mapping[str, Any]) -> bool:
    """Return whether a Service lacks a speaker pod, or several speakers answer for it."""
    message = announced_condition(service).get("message", "")
    return NO_SPEAKER in message or SPLIT in message


def established_peers(node: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the peers with which a Node's speaker has reported a session."""
    text = (node["metadata"].get("annotations") or {}).get(BGP_PEERS, "")
    return tuple(filter(None, text.split(",")))


def announced_condition(service: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a Service's condition; it is empty if there is none."""
    return condition_of(service, ANNOUNCED) or {}


def _message(service: Mapping[str, Any]) -> str:
    condition = announced_condition(service)
    return str(condition.get("message", "")) if condition.get("status") == "True" else ""


def addresses_of(service: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the addresses that a Service has from a load balancer."""
    ingress = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    return tuple(each["ip"] for each in ingress if each.get("ip"))
