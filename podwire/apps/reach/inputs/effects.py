"""What a policy that Podwire does not enforce can do: deny or allow, by direction and port.

The peers of a rule are not read, and the objects are not validated.  A part that is not understood
therefore counts as one that can do anything.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.unenforced import unsupported_match
from podwire.apps.reach.core.influence import (
    ANY_DOUBT,
    ANY_INFLUENCE,
    NO_DOUBT,
    NO_INFLUENCE,
    Doubt,
    Influence,
)
from podwire.apps.reach.core.ranges import (
    ALL_PORTS,
    NONE,
    TCP_PORTS,
    Ranges,
    one_port,
    ports,
    union,
)
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object

ISTIO_DRY_RUN: Final = "istio.io/dry-run"
_DENIES: Final = Influence(may_deny=ALL_PORTS)
# The proxy of a mesh sees only TCP.
_DENIES_TCP: Final = Influence(may_deny=TCP_PORTS)
# A firewall on the nodes filters both the requests and the responses of pods.
_HOST_FIREWALL: Final = Doubt(_DENIES, _DENIES, _DENIES)
# The ports to which these meshes' proxies send connections, in place of the application's.
_LINKERD_TUNNEL: Final = one_port("tcp", 4143)
_CONSUL_TUNNEL: Final = one_port("tcp", 20000)
_MAX_PORT: Final = 65535


def effect_of(policy: Object) -> Doubt:
    """Return what a policy, or its part that is not enforced, may do to the pods it selects."""
    group = group_of(policy).removeprefix("crd.")
    effect = _EFFECTS.get(f"{policy['kind']}.{group}", ANY_DOUBT)
    if isinstance(effect, Doubt):
        return effect
    if not isinstance(policy.get("spec") or {}, dict):
        return ANY_DOUBT
    return effect(policy)


def _both_directions(influence_of: Callable[[str], Influence]) -> Doubt:
    egress = influence_of("egress")
    return Doubt(ingress=influence_of("ingress"), to_pods=egress, to_others=egress)


def _rules(spec: Any, field: str) -> list[Any]:
    """Return the entries of a list; any other value counts as one entry."""
    value = dig(spec, field)
    if isinstance(value, list):
        return value
    return [] if value is None else [value]


def _port_number(value: Any) -> int:
    """Return a port, which Cilium writes as a string; 0 for a name or any other value."""
    text = str(value)
    is_number = text.isascii() and text.isdigit() and len(text) <= len(str(_MAX_PORT))
    return int(text) if is_number and int(text) <= _MAX_PORT else 0


def _ports(entries: list[Any], default_protocol: str = "any") -> Ranges:
    """Return the ports of entries with ``protocol``, ``port`` and ``endPort``; all without any."""
    if not entries:
        return ALL_PORTS
    found = NONE
    for entry in entries:
        first = _port_number(dig(entry, "port"))
        last = max(first, _port_number(dig(entry, "endPort"))) if first else _MAX_PORT
        protocol = str(dig(entry, "protocol") or default_protocol).lower()
        # A port's name determines its protocol.
        if protocol not in ("tcp", "udp") or not (first or dig(entry, "protocol")):
            found |= ports("tcp", first, last) | ports("udp", first, last)
        else:
            found |= ports(protocol, first, last)
    return found


def _by_action(action: Any, numbers: Ranges) -> Influence:
    """Return the influence of a rule in an ordered list, where the first match decides."""
    if action in ("Allow", "Accept"):
        return Influence(may_allow=numbers)
    if action in ("Deny", "Drop", "Reject"):
        return Influence(may_deny=numbers)
    if action == "Log":
        return NO_INFLUENCE
    # "Pass" skips later rules of both kinds.
    return Influence(numbers, numbers)


# Network plugins


def _cilium(policy: Object) -> Doubt:
    doubt = NO_DOUBT
    for spec in (*_rules(policy, "spec"), *_rules(policy, "specs")):
        doubt = doubt.plus(_cilium_spec(spec))
    return doubt


def _cilium_spec(spec: Any) -> Doubt:
    if not isinstance(spec, dict):
        return ANY_DOUBT
    if spec.get("nodeSelector") is not None:
        return _HOST_FIREWALL
    return _both_directions(lambda direction: _cilium_direction(spec, direction))


def _cilium_direction(spec: Object, direction: str) -> Influence:
    """Return the influence of a Cilium spec on one direction.

    Its allow rules add to those of NetworkPolicies, and any rule isolates the pod by default.
    """
    # The rule {} allows nothing; it only isolates.
    allowing = [rule for rule in _rules(spec, direction) if rule != {}]
    denying = _rules(spec, f"{direction}Deny")
    may_allow = union(map(_cilium_ports, allowing))
    isolates = dig(spec, "enableDefaultDeny", direction)
    if isolates is None:
        isolates = bool(_rules(spec, direction) or denying)
    if isolates is not False:
        return Influence(ALL_PORTS, may_allow)
    for rule in allowing:
        # A proxy can reject what such a rule has allowed.
        needs_proxy = any(set(entry) != {"ports"} for entry in _mappings(rule, "toPorts"))
        if needs_proxy or dig(rule, "authentication"):
            denying = [*denying, rule]
    return Influence(union(map(_cilium_ports, denying)), may_allow)


def _mappings(rule: Any, field: str) -> list[Object]:
    return [entry for entry in _rules(rule, field) if isinstance(entry, dict)]


def _cilium_ports(rule: Any) -> Ranges:
    entries = _rules(rule, "toPorts")
    if not entries:
        return ALL_PORTS
    return union(_ports(_rules(entry, "ports")) for entry in entries)


def _antrea(policy: Object) -> Doubt:
    """Return the effect of Antrea's rules, which precede NetworkPolicies and isolate no pod."""
    spec = policy.get("spec")
    subjects = list(_rules(spec, "appliedTo"))
    for rule in (*_rules(spec, "ingress"), *_rules(spec, "egress")):
        subjects += _rules(rule, "appliedTo")
    if any(dig(subject, "nodeSelector") is not None for subject in subjects):
        return ANY_DOUBT

    def influence_of(direction: str) -> Influence:
        influence = NO_INFLUENCE
        for rule in _rules(spec, direction):
            # A rule that allows some requests of a protocol rejects the others.
            action = "Pass" if dig(rule, "l7Protocols") else dig(rule, "action")
            influence = influence.plus(_by_action(action, _ports(_rules(rule, "ports"), "tcp")))
        return influence

    return _both_directions(influence_of)


def _calico(policy: Object) -> Doubt:
    """Return the effect of the rules that are left out because a match is not emulated."""
    spec = policy.get("spec")
    if any(dig(spec, field) for field in ("applyOnForward", "preDNAT", "doNotTrack")):
        return ANY_DOUBT

    def influence_of(direction: str) -> Influence:
        influence = NO_INFLUENCE
        for rule in items(spec, direction):
            if unsupported_match(rule):
                protocol = str(rule.get("protocol")).lower()
                numbers = ports(protocol) if protocol in ("tcp", "udp") else ALL_PORTS
                influence = influence.plus(_by_action(rule.get("action"), numbers))
        return influence

    doubt = _both_directions(influence_of)
    return ANY_DOUBT if doubt == NO_DOUBT else doubt


def _cluster_policy(policy: Object) -> Doubt:
    """Return the effect of the peers ``nodes`` and ``domainNames``; only egress rules have them."""
    to_pods = to_others = NO_INFLUENCE
    for rule in items(policy, "spec", "egress"):
        influence = _by_action(dig(rule, "action"), ALL_PORTS)
        for peer in items(rule, "to"):
            if dig(peer, "nodes") is not None:
                to_others = to_others.plus(influence)
            # A name can also resolve to the address of a pod.
            if dig(peer, "domainNames") is not None:
                to_others = to_others.plus(influence)
                to_pods = to_pods.plus(influence)
    return Doubt(to_pods=to_pods, to_others=to_others)


# Meshes


def _istio_authorization(policy: Object) -> Doubt:
    action = dig(policy, "spec", "action") or "ALLOW"
    is_dry_run = dig(policy, "metadata", "annotations", ISTIO_DRY_RUN) == "true"
    allows_all = action == "ALLOW" and {} in _rules(policy.get("spec"), "rules")
    if is_dry_run or allows_all or action == "AUDIT":
        return NO_DOUBT
    return Doubt(ingress=_DENIES_TCP)


def _istio_authentication(policy: Object) -> Doubt:
    """Return the effect of a PeerAuthentication, which rejects clients only in the mode STRICT."""
    # An unset mode is inherited from a wider policy.
    settings = [dig(policy, "spec", "mtls")]
    by_port = dig(policy, "spec", "portLevelMtls")
    if isinstance(by_port, dict):
        settings += by_port.values()
    for setting in settings:
        if dig(setting, "mode") not in (None, "UNSET", "PERMISSIVE", "DISABLE"):
            return Doubt(ingress=_DENIES_TCP)
    return NO_DOUBT


def _istio_sidecar(policy: Object) -> Doubt:
    ingress = _DENIES_TCP if dig(policy, "spec", "ingress") else NO_INFLUENCE
    return Doubt(ingress, to_pods=_DENIES_TCP, to_others=_DENIES_TCP)


def _linkerd_server(policy: Object) -> Doubt:
    numbers = _ports([{"protocol": "tcp", "port": dig(policy, "spec", "port")}])
    return Doubt(ingress=Influence(may_deny=numbers), tunnel=_LINKERD_TUNNEL)


_LINKERD_AUTHORIZATION: Final = Doubt(ingress=_DENIES_TCP, tunnel=_LINKERD_TUNNEL)
# The keys are KIND.GROUP, without the prefix "crd." of a group.
_EFFECTS: Final[dict[str, Doubt | Callable[[Object], Doubt]]] = {
    "CiliumNetworkPolicy.cilium.io": _cilium,
    "CiliumClusterwideNetworkPolicy.cilium.io": _cilium,
    "NetworkPolicy.antrea.io": _antrea,
    "ClusterNetworkPolicy.antrea.io": _antrea,
    "NetworkPolicy.projectcalico.org": _calico,
    "GlobalNetworkPolicy.projectcalico.org": _calico,
    "ClusterNetworkPolicy.policy.networking.k8s.io": _cluster_policy,
    "AdminNetworkPolicy.policy.networking.k8s.io": _cluster_policy,
    "BaselineAdminNetworkPolicy.policy.networking.k8s.io": _cluster_policy,
    "AuthorizationPolicy.security.istio.io": _istio_authorization,
    "PeerAuthentication.security.istio.io": _istio_authentication,
    "Sidecar.networking.istio.io": _istio_sidecar,
    "Server.policy.linkerd.io": _linkerd_server,
    "ServerAuthorization.policy.linkerd.io": _LINKERD_AUTHORIZATION,
    "AuthorizationPolicy.policy.linkerd.io": _LINKERD_AUTHORIZATION,
    "EgressNetwork.policy.linkerd.io": Doubt(to_others=_DENIES_TCP),
    "MeshTrafficPermission.kuma.io": Doubt(ingress=_DENIES_TCP),
    "ServiceIntentions.consul.hashicorp.com": Doubt(ingress=_DENIES_TCP, tunnel=_CONSUL_TUNNEL),
    "EgressFirewall.k8s.ovn.org": Doubt(to_others=_DENIES),
    "EgressNetworkPolicy.network.openshift.io": Doubt(to_others=_DENIES),
    "FQDNNetworkPolicy.networking.gke.io": Doubt(to_pods=ANY_INFLUENCE, to_others=ANY_INFLUENCE),
    # It applies only to a pod's additional networks.
    "MultiNetworkPolicy.k8s.cni.cncf.io": NO_DOUBT,
    # These have an effect only through the policies that refer to them.
    "CiliumCIDRGroup.cilium.io": NO_DOUBT,
    "Group.antrea.io": NO_DOUBT,
    "ClusterGroup.antrea.io": NO_DOUBT,
    "MeshTLSAuthentication.policy.linkerd.io": NO_DOUBT,
    "NetworkAuthentication.policy.linkerd.io": NO_DOUBT,
}
