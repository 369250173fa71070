"""Finds the change or setting for which clients do not learn a LoadBalancer's address; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.announcer.core import (
    NO_SESSIONS,
    SUCCESS,
    Cluster,
    candidate_of,
    decide,
    live_candidates,
    ranking_of,
)
from podwire.agents.controllers.announcer.moves import request_of, way_back
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import similar
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.changes import trials
from podwire.emulator.kube.changes.commands import resource_of
from podwire.emulator.kube.changes.corrections import (
    Correction,
    applied,
    keyed,
    reason_of,
    removals,
)
from podwire.emulator.kube.changes.reading import NO_JOURNAL
from podwire.emulator.kube.changes.records import object_of
from podwire.emulator.kube.client.announcements import (
    SEE_DIAGNOSE,
    addresses_of,
    announced_condition,
    announcement_of,
    announcing_node,
    uses_bgp,
)
from podwire.emulator.kube.client.meta import key_of, labels_of, service_key_of
from podwire.emulator.kube.counterfactuals import assign, create, named, subject_of
from podwire.emulator.kube.metallb import advertising, kinds, roster
from podwire.emulator.kube.metallb.installation import find_installation
from podwire.emulator.kube.metallb.model import DEFAULT_POOL, Defaults, selects
from podwire.emulator.kube.metallb.objects import ranges_of, read_config
from podwire.emulator.kube.metallb.trial_allocation import Allocation
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.host.control.node_state import BalancerSettings
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.changes.reading import ObjectJournal
    from podwire.emulator.kube.changes.records import ObjectKey
    from podwire.emulator.kube.changes.trials import Check, Repair
    from podwire.emulator.kube.metallb.installation import Installation
    from podwire.emulator.kube.metallb.model import BgpAdvertisement, Config
    from podwire.emulator.net.topology import Topology

# no-export, no-advertise and no-export-subconfed (RFC 1997) keep a route at the first router.
_CONFINING: Final = {(65535, 65281), (65535, 65282), (65535, 65283)}
_KIND: Final = "not-announced"
# The best result of ``_progress``: clients learn the address.
_LEARNED: Final = 2
_LIST: Final = ("kubectl", "get", "l2advertisements,bgpadvertisements", "-A", "-o", "yaml")
# A remedy has commands for so many clients.
MAX_CLIENTS: Final = 4
# A repair is checked for its effect on so many other Services.
MAX_OTHER_SERVICES: Final = 16


class Inputs(NamedTuple):
    """All that the announcement of a Service depends on; ``objects`` are MetalLB's.

    ``list_kind`` returns the cluster's objects of a kind, and ``why_no_speaker`` the change that
    has taken speaker pods from nodes.
    """

    service: Object
    slices: Sequence[Object]
    nodes: Sequence[Object]
    objects: Sequence[Object]
    settings: BalancerSettings
    topology: Topology
    list_kind: Callable[[str], Sequence[Object]] = lambda kind: ()
    journal: ObjectJournal = NO_JOURNAL
    why_no_speaker: Callable[[Installation], Reason | None] = lambda installation: None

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
    if fix := _fix(inputs, actual):
        symptom = fix._replace(kind=symptom.kind, cause=f"{symptom.cause}; {fix.cause}")
    return symptom._replace(cause=f"{symptom.cause}.", subject=subject_of("Service", service))


def layer_2_nodes(inputs: Inputs) -> list[str]:
    """Return the Nodes that may answer ARP or NDP for a Service, if their speakers run."""
    candidates = {}
    for node in inputs.nodes:
        if candidate := candidate_of(node, inputs.installation):
            candidates[name_of(node)] = candidate._replace(failed=())
    cluster = Cluster(inputs.config, candidates, inputs.topology)
    return list(ranking_of(inputs.service, inputs.slices, cluster))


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
    if fix := inputs.why_no_speaker(own):
        return fix._replace(kind=_KIND, cause=f"{cause.removesuffix('.')}; {fix.cause}.")
    if not own.daemon_set:
        remedy = f"Apply MetalLB's manifest again: {own.namespace} has no DaemonSet of speakers."
        return Reason(_KIND, cause, remedy)
    command = ["kubectl", "-n", own.namespace, "describe", f"daemonset/{own.daemon_set}"]
    remedy = "Check the speakers' nodeSelector, tolerations and pods"
    return Reason(_KIND, cause, remedy, [command])


def _any_node(inputs: Inputs) -> str:
    return inputs.topology.of_kind("node")[0].name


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


def _fix(inputs: Inputs, actual: int) -> Reason | None:
    """Return the change or setting without which the announcement gets further, as a clause."""
    (service_key,) = keyed([inputs.service], apiVersion="v1", kind="Service")

    def is_read(key: ObjectKey) -> bool:
        return key.group == kinds.GROUP or key[:2] == ("", "Node") or key == service_key

    def works(repair: Repair) -> bool:
        # The Service would move to another pool, and its clients would lose the address.
        deletes_pool = any(x.result is None and x.key.kind == kinds.POOLS.kind for x in repair)
        return not deletes_pool and _progress(_after(repair, inputs)) > actual

    def silences_others(repair: Repair) -> bool:
        return any(_progress(_after(repair, x)) < _progress(x) for x in _other_services(inputs))

    def is_last_resort(repair: Repair) -> bool:
        after = _after(repair, inputs).config
        unserved = _advertised_pools(inputs.config) - _advertised_pools(after)
        return silences_others(repair) or (bool(unserved) and not _is_newest(repair, journal))

    journal = trials.part_of(inputs.journal, is_read)
    pool = name_of(own) if (own := _pool(inputs)) else DEFAULT_POOL
    # Other pools may lack an advertisement on purpose.
    guesses = [guess for guess in _guesses(inputs) if not _opened_pools([guess], inputs) - {pool}]
    found = trials.repairs(journal, lambda: guesses, works)
    repair = trials.best(found, is_last_resort)
    if moved := _moved_service(inputs, repair, works):
        return moved
    if not repair:
        return None
    if not repair[0].is_undo and repair[0].key.kind == "Node":
        repair = [guess for guess in guesses if guess.key.kind == "Node" and works([guess])]
    fix = reason_of(_KIND, repair, _any_node(inputs))
    if not repair[0].is_undo and pool in _opened_pools(repair, inputs):
        fix = fix._replace(opens=f"all addresses of pool {pool} to clients")
    if repair[0].current is None and not repair[0].is_undo:
        request = request_of(inputs.service)
        why = f", which the Service requests with the annotation {request}" if request else ""
        return fix._replace(cause=repair[0].predicate + why)
    if not repair[0].is_undo and repair[0].key.kind == "Node":
        return _excluded_nodes([correction.key.name for correction in repair])
    why = trials.unmatched_selector(repair, guesses, works) or _missing_names(repair, inputs)
    if silences_others(repair):
        remedy = (
            "Add an advertisement for it; an undo would end the announcements of other Services."
        )
        fix = fix._replace(remedy=remedy, commands=(), opens="")
    return fix._replace(cause=fix.cause + why)


def _moved_service(inputs: Inputs, repair: Repair, works: Check) -> Reason | None:
    """Name the annotation that has moved the Service to a pool without an advertisement.

    It is the cause unless ``repair`` undoes that change, or a newer one.
    """
    pool, advertised = _pool(inputs), _advertised_pools(inputs.config)
    if pool is None or name_of(pool) in advertised:
        return None
    (service,) = keyed([inputs.service], apiVersion="v1", kind="Service").values()
    suspects = {correction.key for correction in repair if correction.is_undo}
    move = way_back(service, inputs.journal.changes, suspects, advertised - {DEFAULT_POOL})
    if move is None or not works([move]):
        return None
    fix = reason_of(_KIND, [move], _any_node(inputs))
    return fix._replace(
        cause=f"{fix.cause}, and no advertisement selects {named(pool['kind'], pool)}",
        remedy="Advertise that pool, or move the Service back to its earlier one",
    )


def _advertised_pools(config: Config) -> set[str]:
    scopes = [each.scope for each in config.l2] + [each.scope for each in config.bgp]
    return {pool.name for pool in config.pools if any(each.has_pool(pool) for each in scopes)}


def _opened_pools(repair: Repair, inputs: Inputs) -> set[str]:
    """Return the user's pools that have an advertisement only after some corrections."""
    afterwards = _advertised_pools(_after(repair, inputs).config)
    return afterwards - _advertised_pools(inputs.config) - {DEFAULT_POOL}


def _is_newest(repair: Repair, journal: ObjectJournal) -> bool:
    """Return whether no pool or Service has changed since the objects that a repair restores."""
    for change in reversed(journal.changes):
        (key,) = keyed([object_of(change)])
        if any(correction.key == key for correction in repair):
            return repair[0].is_undo
        if key.kind in (kinds.POOLS.kind, "Service"):
            break
    return False


def _after(repair: Repair, inputs: Inputs) -> Inputs:
    """Return the inputs after some corrections."""
    objects = keyed(inputs.objects) | keyed(inputs.nodes, apiVersion="v1", kind="Node")
    (service_key,) = services = keyed([inputs.service], apiVersion="v1", kind="Service")
    edited = applied(repair, objects | services)
    changed = inputs._replace(
        service=edited[service_key],
        nodes=[obj for key, obj in edited.items() if key.kind == "Node"],
        objects=[obj for key, obj in edited.items() if key.group == kinds.GROUP],
    )
    # An undo may bring back the address that the Service had before the change.
    if any(x.is_undo and x.key.kind in (kinds.POOLS.kind, "Service") for x in repair):
        return changed._replace(service=_reallocated(changed))
    return changed


def _reallocated(inputs: Inputs) -> Object:
    """Return the Service with the address that MetalLB's pools would give it."""
    service, services = inputs.service, inputs.list_kind("Service")
    allocation = Allocation.of(service, services, inputs.settings, inputs.topology.by_address)
    labels = {name_of(each): labels_of(each) for each in inputs.list_kind("Namespace")}
    address, _ = allocation.choose(service, inputs.config, labels.get(namespace_of(service), {}))
    if not address:
        return service
    status = {**service["status"], "loadBalancer": {"ingress": [{"ip": address}]}}
    return {**service, "status": status}


def _other_services(inputs: Inputs) -> Iterator[Inputs]:
    """Yield the inputs of the other Services that are announced."""
    announced = [
        service
        for service in inputs.list_kind("Service")
        if announced_condition(service).get("status") == "True"
        and key_of(service) != key_of(inputs.service)
    ]
    for service in announced[:MAX_OTHER_SERVICES]:
        slices = inputs.list_kind("EndpointSlice")
        own = [each for each in slices if service_key_of(each) == key_of(service)]
        yield inputs._replace(service=service, slices=own)


def _excluded_nodes(names: Sequence[str]) -> Reason:
    """Name the excluded nodes, each of which could announce the address."""
    key = advertising.EXCLUDED
    cause = f"{listed(names, 3)} {'have' if names[1:] else 'has'} the label {key}"
    command = ["kubectl", "label", "nodes", *names, f"{key}-"]
    return Reason(_KIND, cause, "Remove that label", [command])


def _missing_names(repair: Repair, inputs: Inputs) -> str:
    """Return a clause, after a comma, on what a corrected advertisement refers to in vain."""
    for correction in repair:
        spec = dig(correction.current, "spec") or {}
        for field, kind in (("ipAddressPools", kinds.POOLS.kind), ("peers", kinds.PEERS.kind)):
            existing = {DEFAULT_POOL, *(name_of(x) for x in inputs.objects if x["kind"] == kind)}
            if missing := [name for name in spec.get(field) or () if name not in existing]:
                return f", and there is no {kind} {missing[0]}"
        selectors = tuple(filter(None, map(from_label_selector, spec.get("nodeSelectors") or ())))
        if not any(selects(selectors, labels_of(node)) for node in inputs.nodes):
            return ", and its nodeSelectors match no node"
    return ""


def _respelled(removal: Correction, pools: set[str]) -> Correction | None:
    """Return the guess that an advertisement has misspelled the names of pools, if it looks so."""
    obj, path = removal.obj, ("spec", "ipAddressPools")
    written = obj["spec"]["ipAddressPools"]
    meant = [name if name in pools else similar(name, sorted(pools)) or name for name in written]
    if meant == written:
        return None
    return removal._replace(
        result={**obj, "spec": {**obj["spec"], "ipAddressPools": meant}},
        remedy="Correct the pool's name",
        commands=[assign(resource_of(obj), obj, path, meant)],
    )


def _guesses(inputs: Inputs) -> Iterator[Correction]:
    """Yield the removal of each field that may matter, and then the creation of advertisements."""
    nodes = keyed(inputs.nodes, apiVersion="v1", kind="Node").values()
    excluded = [node for node in nodes if advertising.EXCLUDED in labels_of(node)]
    for guess in removals(excluded, [("metadata", "labels")]):
        if guess.path[-1] == advertising.EXCLUDED:
            yield guess
    services = keyed([inputs.service], apiVersion="v1", kind="Service").values()
    pools = {name_of(each) for each in inputs.objects if each["kind"] == kinds.POOLS.kind}
    for guess in removals([*inputs.objects, *services]):
        # The advertisement of another pool works, and is not meant for all pools.
        is_of_pools = guess.path[:2] == ("spec", "ipAddressPools")
        if is_of_pools and (respelled := _respelled(guess, pools)):
            if len(guess.path) == 2:
                yield respelled
        elif not is_of_pools or pools.isdisjoint(guess.obj["spec"]["ipAddressPools"]):
            yield guess
    if (pool := _pool(inputs)) is None:
        return
    for resource in (kinds.L2_ADVERTISEMENTS, kinds.BGP_ADVERTISEMENTS):
        added = {
            "apiVersion": f"{resource.group}/{resource.version}",
            "kind": resource.kind,
            "metadata": {key: pool["metadata"][key] for key in ("name", "namespace")},
            "spec": {"ipAddressPools": [name_of(pool)]},
        }
        if not keyed([added]).keys() & keyed(inputs.objects).keys():
            clause = f"no {resource.kind} selects {named(pool['kind'], pool)}"
            yield Correction(None, added, clause, "Create one", [create(added, _any_node(inputs))])
