"""Finds the setting for which clients do not learn a LoadBalancer's address; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.announcer.core import (
    NO_SESSIONS,
    SUCCESS,
    Cluster,
    candidate_of,
    decide,
    live_candidates,
)
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.announcements import (
    SEE_DIAGNOSE,
    addresses_of,
    announced_condition,
    announcement_of,
    announcing_node,
    uses_bgp,
)
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.counterfactuals import create, named, subject_of, without_fields
from podwire.emulator.kube.metallb import advertising, kinds, roster
from podwire.emulator.kube.metallb.installation import find_installation
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.kube.metallb.objects import ranges_of, read_config
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.host.control.node_state import BalancerSettings
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.installation import Installation
    from podwire.emulator.kube.metallb.model import BgpAdvertisement, Config
    from podwire.emulator.net.topology import Topology

# no-export, no-advertise and no-export-subconfed (RFC 1997) keep a route at the first router.
_CONFINING: Final = {(65535, 65281), (65535, 65282), (65535, 65283)}
_KIND: Final = "not-announced"
_LEARNED: Final = 2
_LIST: Final = ("kubectl", "get", "l2advertisements,bgpadvertisements", "-A", "-o", "yaml")
# A remedy has commands for so many clients.
MAX_CLIENTS: Final = 4


class Inputs(NamedTuple):
    """All that the announcement of a Service depends on; ``objects`` are MetalLB's.

    ``list_kind`` returns the cluster's objects of a kind.
    """

    service: Object
    slices: Sequence[Object]
    nodes: Sequence[Object]
    objects: Sequence[Object]
    settings: BalancerSettings
    topology: Topology
    list_kind: Callable[[str], Sequence[Object]] = lambda kind: ()

    @property
    def installation(self) -> Installation | None:
        """MetalLB's workloads, if they are installed."""
        workloads = (*self.list_kind("DaemonSet"), *self.list_kind("Deployment"))
        return find_installation(workloads, self.list_kind("Pod"))

    @property
    def config(self) -> Config:
        """MetalLB's configuration."""
        return read_config(self.objects, Defaults.of(self.settings["pools"], self.settings["mode"]))


def why_unannounced(inputs: Inputs) -> Reason | None:
    """Return why clients do not learn an address; None if MetalLB gives them no cause."""
    service, actual = inputs.service, _progress(inputs)
    if found := _speaker_problem(inputs):
        return found._replace(subject=subject_of("Service", service))
    if actual == _LEARNED or not (symptom := _symptom(inputs)):
        return None
    fixes = (why for changed, why in _changes(inputs) if _progress(changed) > actual)
    if fix := _node_label(inputs, actual) or next(fixes, None):
        symptom = fix._replace(kind=symptom.kind, cause=f"{symptom.cause}; {fix.cause}")
    return symptom._replace(cause=f"{symptom.cause}.", subject=subject_of("Service", service))


def _speaker_problem(inputs: Inputs) -> Reason | None:
    """Describe a missing speaker pod, or speakers that each consider the other one failed."""
    service, own = inputs.service, inputs.installation
    facts = announcement_of(service)
    address = f"{named('Service', service)}'s address {''.join(addresses_of(service)[:1])}"
    if facts.rivals:
        cause = (
            f"{facts.node} and {facts.rivals} each answer for {address}, because their "
            "MetalLB speakers cannot reach each other."
        )
        port = "7946 by default" if own else roster.BUILT_IN_PORT
        remedy = f"Let memberlist's TCP and UDP packets (port {port}) pass between nodes."
        return Reason("session-down", cause, remedy)
    if own is None or not facts.missing_speakers:
        return None
    cause = f"MetalLB is installed, but does not announce {address} ({facts.missing_speakers})."
    if not own.daemon_set:
        remedy = f"Apply MetalLB's manifest again: {own.namespace} has no DaemonSet of speakers."
        return Reason(_KIND, cause, remedy)
    command = ["kubectl", "-n", own.namespace, "describe", f"daemonset/{own.daemon_set}"]
    remedy = "Check the speakers' nodeSelector, tolerations and pods"
    return Reason(_KIND, cause, remedy, [command])


def _symptom(inputs: Inputs) -> Reason | None:
    """Describe the condition, with the remedy for the case that no single field helps."""
    service, condition = inputs.service, announced_condition(inputs.service)
    if condition.get("reason") in (None, "NoEndpoints"):
        return None
    address = f"{named('Service', service)}'s address {addresses_of(service)[0]}"
    message = condition["message"].removesuffix(f"; {SEE_DIAGNOSE}")
    if (owner := announcing_node(service)) and not uses_bgp(service):
        return _off_link(inputs, f"{owner} announces {address} by ARP or NDP (layer 2)")
    if condition["status"] == "True" and _count_confined(inputs.config):
        cause = f"The route to {address} ends at the first router (no-advertise or no-export)"
        return Reason("route-missing", cause, "Remove these communities", [_LIST])
    cause = f"No node announces {address}{' by BGP' if owner else ''} ({message})"
    if setting := announcement_of(service).pool_setting:
        return Reason(_KIND, cause, f"Add the pool's range to {setting}.")
    if condition["status"] == "True" and not owner:
        return None
    remedy = "Make an advertisement select the pool and a node with an interface or a BGPPeer"
    return Reason(_KIND, cause, remedy, [_LIST])


def _off_link(inputs: Inputs, announced: str) -> Reason:
    cause = f"{announced}, which reaches only its own link, and the address is outside its subnet"
    cause += f"; {ranges_of(pool)}" if (pool := _pool(inputs)) else ""
    remedy = "Take the address from the subnet of the nodes, or "
    if inputs.topology.is_routed:
        remedy += "announce it by BGP (loadBalancerMode bgp, or a BGPAdvertisement)."
        return Reason("layer-2-behind-router", cause, remedy)
    routes = [
        ("podwire", "exec", each.name, "--", "ip", "route", "replace", ip, "dev", each.nic.name)
        for each in inputs.topology.of_kind("client")[:MAX_CLIENTS]
        for ip in addresses_of(inputs.service)
    ]
    return Reason("layer-2-behind-router", cause, f"{remedy}put it on the clients' link", routes)


def _pool(inputs: Inputs) -> Object | None:
    found = advertising.pool_address(inputs.config, inputs.service)
    pools = (each for each in inputs.objects if each["kind"] == kinds.POOLS.kind)
    return next((each for each in pools if found and name_of(each) == found[0].name), None)


def _progress(inputs: Inputs) -> int:
    """Return _LEARNED if clients learn the address, 1 if only a session is missing, or 0."""
    service, topology = inputs.service, inputs.topology
    config, is_delegated = inputs.config, inputs.settings["is_delegated"]
    if (found := advertising.pool_address(config, service)) is None:
        return 0
    nics = (nic for each in topology.of_kind("node") for nic in each.interfaces)
    is_heard = any(found[1] in each.subnet for nic in nics for each in nic.addresses)
    passed_on = tuple(each for each in config.bgp if not _is_confined(config, each))
    # The pod network's ranges include the address if only the nodes were missing.
    is_covered = is_delegated and announced_condition(service).get("reason") == "NoNodes"
    own = inputs.installation
    eligible = {name_of(x): candidate for x in inputs.nodes if (candidate := candidate_of(x, own))}
    cluster = Cluster(
        config._replace(l2=config.l2 if is_heard else (), bgp=passed_on),
        live_candidates(eligible, members=[announcing_node(service)]),
        topology,
        has_routers=inputs.settings["mode"] == "bgp" and not is_delegated,
        ranges=(Prefix.single(found[1]),) if is_covered else (),
    )
    results = {x.reason for x in decide(service, advertising.serving_nodes(inputs.slices), cluster)}
    return _LEARNED if SUCCESS in results else int(NO_SESSIONS in results)


def _is_confined(config: Config, advertisement: BgpAdvertisement) -> bool:
    if advertising.missing_aliases(config, advertisement):
        return False
    return any(advertising.community(config, x) in _CONFINING for x in advertisement.communities)


def _count_confined(config: Config) -> int:
    return sum(_is_confined(config, each) for each in config.bgp)


def _node_label(inputs: Inputs, actual: int) -> Reason | None:
    """Name the excluded nodes, each of which could announce the address."""
    key, names = advertising.EXCLUDED, []
    for node in (each for each in inputs.nodes if key in labels_of(each)):
        labels = {name: value for name, value in labels_of(node).items() if name != key}
        changed = {**node, "metadata": {**node["metadata"], "labels": labels}}
        if _progress(inputs._replace(nodes=[changed])) > actual:
            names.append(name_of(node))
    if not names:
        return None
    cause = f"{listed(names, 3)} {'have' if names[1:] else 'has'} the label {key}"
    command = ["kubectl", "label", "nodes", *names, f"{key}-"]
    return Reason(_KIND, cause, "Remove that label", [command])


def _changes(inputs: Inputs) -> Iterator[tuple[Inputs, Reason]]:
    """Yield the inputs without each field of MetalLB's objects, and with a new advertisement."""
    service = inputs.service
    for objects, reason in without_fields(inputs.objects, _KIND):
        yield inputs._replace(objects=objects), reason
    for (other,), reason in without_fields([{**service, "kind": "Service"}], _KIND):
        yield inputs._replace(service=other), reason
    if (pool := _pool(inputs)) is None:
        return
    for resource in (kinds.L2_ADVERTISEMENTS, kinds.BGP_ADVERTISEMENTS):
        added = {
            "apiVersion": f"{resource.group}/{resource.version}",
            "kind": resource.kind,
            "metadata": {key: pool["metadata"][key] for key in ("name", "namespace")},
            "spec": {"ipAddressPools": [name_of(pool)]},
        }
        cause = f"no {resource.kind} selects {named(pool['kind'], pool)}"
        reason = Reason(
            _KIND, cause, "Create one", [create(added, inputs.topology.of_kind("node")[0].name)]
        )
        yield inputs._replace(objects=[*inputs.objects, added]), reason
