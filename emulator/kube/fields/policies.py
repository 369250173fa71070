"""The entries of network policies and disruption budgets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.fields.common import LABEL_SELECTOR, OBJECT, SCTP
from podwire.emulator.kube.fields.entries import (
    Implemented,
    NotEmulated,
    Unreported,
    used_by,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.fields.entries import Fields

_MODEL: Final = "agents.networkpolicy.core.model"
_DISRUPTION: Final = "agents.controllers.disruption"
_BUDGETS: Final = "emulator.kube.apimachinery.policy.disruptions"
_CONVERSION: Final = "agents.calico.kubecontrollers.core.cluster_policies"
_KINDS: Final = "emulator.kube.cluster_policy.kinds"

_PORT: Final = {**used_by(_MODEL, "endPort port"), "protocol": Implemented(_MODEL, gap=SCTP)}
_PEER: Final = used_by(
    _MODEL,
    ipBlock=used_by(_MODEL, "cidr except"),
    namespaceSelector=LABEL_SELECTOR,
    podSelector=LABEL_SELECTOR,
)
_POLICY_SPEC: Final = used_by(
    _MODEL,
    "policyTypes",
    egress=used_by(_MODEL, ports=_PORT, to=_PEER),
    ingress=used_by(_MODEL, ports=_PORT) | {"from": Implemented(_MODEL, _PEER)},
    podSelector=LABEL_SELECTOR,
)
# A pod network that enforces no policies draws a warning about the whole object instead.
NETWORK_POLICY: Final = OBJECT | used_by(_MODEL, spec=_POLICY_SPEC)

_BUDGET_SPEC: Final = {
    **used_by(_DISRUPTION, "maxUnavailable minAvailable", selector=LABEL_SELECTOR),
    **used_by(_BUDGETS, "unhealthyPodEvictionPolicy"),
}
_BUDGET_STATUS: Final = used_by(
    _DISRUPTION,
    "currentHealthy desiredHealthy disruptedPods disruptionsAllowed expectedPods "
    "observedGeneration",
    conditions=used_by(
        _BUDGETS, "lastTransitionTime message observedGeneration reason status type"
    ),
)
DISRUPTION_BUDGET: Final = OBJECT | used_by(_DISRUPTION, spec=_BUDGET_SPEC, status=_BUDGET_STATUS)

# The cluster-wide policies

_PODS: Final = used_by(
    _CONVERSION,
    namespaces=LABEL_SELECTOR,
    pods=used_by(_CONVERSION, namespaceSelector=LABEL_SELECTOR, podSelector=LABEL_SELECTOR),
)
_NO_TRAFFIC: Final = NotEmulated(
    "this peer matches no traffic, so only a rule that allows traffic may have it", closes=True
)
_DESTINATIONS: Final = {**_PODS, **used_by(_CONVERSION, "networks"), "nodes": _NO_TRAFFIC}
_NAMED_DESTINATIONS: Final = {**_DESTINATIONS, "domainNames": _NO_TRAFFIC}

_DESTINATION_PORT: Final = used_by(_CONVERSION, "number", range=used_by(_CONVERSION, "end start"))
_TRANSPORT: Final = used_by(_CONVERSION, destinationPort=_DESTINATION_PORT)
_PROTOCOLS: Final = used_by(
    _CONVERSION,
    protocols={
        **used_by(_CONVERSION, "destinationNamedPort", tcp=_TRANSPORT, udp=_TRANSPORT),
        "sctp": Implemented(_CONVERSION, _TRANSPORT, gap=SCTP._replace(values=())),
    },
)
_PROTOCOL: Final = {"protocol": Implemented(_CONVERSION, gap=SCTP)}
_PORTS: Final = used_by(
    _CONVERSION,
    ports=used_by(
        _CONVERSION,
        "namedPort",
        portNumber={**used_by(_CONVERSION, "port"), **_PROTOCOL},
        portRange={**used_by(_CONVERSION, "end start"), **_PROTOCOL},
    ),
)


_NO_STATUS: Final = Unreported()


def _cluster_policy(fields: str, ports: Fields, destinations: Fields) -> Fields:
    """Return the entries of a kind; ``fields`` are the plain fields of its spec."""
    rule = {**used_by(_CONVERSION, "action name"), **ports}
    spec = {
        **used_by(_CONVERSION, fields, subject=_PODS),
        **used_by(_KINDS, egress={**rule, "to": Implemented(_KINDS, destinations)}),
        **used_by(_KINDS, ingress={**rule, "from": Implemented(_KINDS, _PODS)}),
    }
    return {**OBJECT, **used_by(_CONVERSION, spec=spec), "status": _NO_STATUS}


CLUSTER_POLICY: Final = _cluster_policy("priority tier", _PROTOCOLS, _NAMED_DESTINATIONS)
ADMIN_POLICY: Final = _cluster_policy("priority", _PORTS, _NAMED_DESTINATIONS)
BASELINE_POLICY: Final = _cluster_policy("", _PORTS, _DESTINATIONS)
