"""Adds the stand-ins to a running cluster, and removes them again.

A stand-in has the labels that a selector asks for, but must not act as one of the input's pods:

* It has an owner, so that no controller adopts it.
* It is bound to a node after all other pods run, so that it affects no placement.
* A Service that would select it by accident gets a further label in its selector, and so do the
  Service's rightful pods.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.networkpolicy.core.outlines import ACCOUNT_NAME
from podwire.apps.reach.absent.backends import selector_of, selects
from podwire.apps.reach.absent.labels import OTHER
from podwire.apps.reach.blueprint.install import settle
from podwire.apps.reach.blueprint.stand_ins import IMAGE, RESTRICTED
from podwire.apps.reach.core.ends import STAND_IN, is_stand_in
from podwire.apps.reach.core.ranges import port_of
from podwire.apps.reach.core.services import service_name
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.resource import (
    NAMESPACES,
    NETWORKPOLICIES,
    PODS,
    SERVICEACCOUNTS,
    SERVICES,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.apps.reach.absent.model import Choice, Pod, StandIn
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

# The label of a stand-in has its role.  The pods of a guarded Service have the value "input".
ROLE: Final = "podwire.dev/role"
_POLICY: Final = "podwire-stand-ins"
# What OTHER becomes in the cluster.
OTHER_VALUE: Final = "podwire-other"


async def add_stand_ins(api: RestClient, choice: Choice, node: str) -> None:
    """Run the stand-ins on a node, and return when the cluster has settled."""
    if not choice.stand_ins:
        return
    await _guard_services(api, choice)
    unnamed: dict[frozenset[tuple[str, str]], str] = {}
    for number, stand_in in enumerate(choice.stand_ins):
        namespace = stand_in.pod.namespace
        if namespace == OTHER:
            labels = frozenset(stand_in.pod.namespace_labels.items())
            namespace = unnamed.setdefault(labels, f"{OTHER_VALUE}-{len(unnamed)}")
        # A selector may name a namespace that cannot exist.  The report lists what did not run.
        with contextlib.suppress(ApiError):
            await _create(api, stand_in, namespace, f"podwire-stand-in-{number}", node)
    await settle(api)


async def _guard_services(api: RestClient, choice: Choice) -> None:
    """Keep each Service from selecting the stand-ins that are not meant for it."""
    pods = None
    for service in (await api.list(SERVICES)).items:
        namespace, name = (
            namespace_of(service),
            service_name(namespace_of(service), name_of(service)),
        )
        selected = [stand_in for stand_in in choice.stand_ins if selects(service, stand_in.pod)]
        if all(name in stand_in.serves for stand_in in selected):
            continue
        pods = pods or (await api.list(PODS)).items
        for pod in pods:
            if namespace_of(pod) == namespace and service_selects(
                selector_of(service), labels_of(pod)
            ):
                await _patch(api, PODS, pod, {"metadata": {"labels": {ROLE: "input"}}})
        role = "backend" if name in choice.served else "input"
        await _patch(api, SERVICES, service, {"spec": {"selector": {ROLE: role}}})


async def _patch(api: RestClient, resource: Resource, obj: Object, change: Object) -> None:
    await api.patch(resource, namespace_of(obj), name_of(obj), change)


async def _create(api: RestClient, stand_in: StandIn, namespace: str, name: str, node: str) -> None:
    """Create a stand-in, with its namespace, its service account and its policy."""
    pod = stand_in.pod
    labels = _values(pod.namespace_labels)
    is_new = await _ensure(api, NAMESPACES, {"name": namespace, "labels": labels})
    if not is_new and stand_in.sets_namespace_labels:
        await api.patch(NAMESPACES, "", namespace, {"metadata": {"labels": labels}})
    owner = await api.get(NAMESPACES, "", namespace)

    account = pod.labels.get(ACCOUNT_NAME, OTHER if pod.account_labels else "default")
    account = name if account == OTHER else account
    metadata: Object = {
        "name": account,
        "namespace": namespace,
        "labels": _values(pod.account_labels),
    }
    await _ensure(api, SERVICEACCOUNTS, metadata)

    if stand_in.needs_policy:
        everything = {
            "podSelector": {"matchLabels": {ROLE: "peer"}},
            "ingress": [{}],
            "egress": [{}],
        }
        await _ensure(
            api, NETWORKPOLICIES, {"name": _POLICY, "namespace": namespace}, spec=everything
        )

    reference = {"apiVersion": "v1", "kind": "Namespace", "name": namespace, "controller": True}
    metadata = {
        "name": name,
        "namespace": namespace,
        "labels": {**_values(pod.own_labels), ROLE: stand_in.role},
        "annotations": {STAND_IN: stand_in.name},
        "ownerReferences": [{**reference, "uid": owner["metadata"]["uid"]}],
    }
    await _ensure(api, PODS, metadata, spec=_spec(pod, account, node))


def _values(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: OTHER_VALUE if value == OTHER else value for key, value in labels.items()}


async def _ensure(
    api: RestClient, resource: Resource, metadata: Mapping[str, object], **fields: object
) -> bool:
    """Create an object unless it exists; return whether it is new."""
    header = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}
    try:
        await api.create(resource, {**header, **fields})
    except ApiError as error:
        if not error.is_already_exists:
            raise
        return False
    return True


def _spec(pod: Pod, account: str, node: str) -> Object:
    ports: list[Object] = []
    # A name is unique within a container, but two containers can use it for different protocols.
    for (protocol, name), number in pod.named_ports.items():
        ports.append({"name": name, "containerPort": number, "protocol": protocol.upper()})
    for first, last in pod.declared.spans():
        for protocol, number in map(port_of, range(first, last + 1)):
            ports.append({"containerPort": number, "protocol": protocol.upper()})
    containers = []
    for protocol in sorted({port["protocol"] for port in ports} | {"TCP"}):
        own = [port for port in ports if port["protocol"] == protocol]
        numbers = [] if protocol == "SCTP" else sorted({port["containerPort"] for port in own})
        containers.append(
            {
                "name": protocol.lower(),
                "image": IMAGE,
                "ports": own,
                "args": [f"{number}/{protocol.lower()}" for number in numbers],
                "securityContext": RESTRICTED,
            }
        )
    return {
        "containers": containers,
        "nodeName": node,
        "tolerations": [{"operator": "Exists"}],
        "serviceAccountName": account,
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": 1,
    }


async def remove_stand_ins(api: RestClient) -> None:
    """Undo ``add_stand_ins``, except for the namespaces and service accounts."""
    pods = (await api.list(PODS, label_selector=ROLE)).items
    if not pods:
        return
    for pod in filter(is_stand_in, pods):
        await api.delete(PODS, namespace_of(pod), name_of(pod))
    for policy in (
        await api.list(NETWORKPOLICIES, field_selector=f"metadata.name={_POLICY}")
    ).items:
        await api.delete(NETWORKPOLICIES, namespace_of(policy), _POLICY)
    await settle(api)

    guarded = list(filter(_is_guarded, (await api.list(SERVICES)).items))
    for service in guarded:
        await _patch(api, SERVICES, service, {"spec": {"selector": {ROLE: None}}})
    for pod in pods:
        if not is_stand_in(pod):
            await _patch(api, PODS, pod, {"metadata": {"labels": {ROLE: None}}})
    if guarded:
        await settle(api)


def _is_guarded(service: Object) -> bool:
    return ROLE in (dig(service, "spec", "selector") or {})


def without_stand_ins(evidence: Evidence) -> Evidence:
    """Return the evidence with only the input's pods and policies, and its own selectors."""
    services = []
    for service in evidence.all("Service"):
        if _is_guarded(service):
            selector = {key: value for key, value in selector_of(service).items() if key != ROLE}
            services.append({**service, "spec": {**service["spec"], "selector": selector}})
        else:
            services.append(service)
    pods = []
    for pod in evidence.all("Pod"):
        if not is_stand_in(pod):
            labels = {key: value for key, value in labels_of(pod).items() if key != ROLE}
            pods.append({**pod, "metadata": {**pod["metadata"], "labels": labels}})
    policies = [policy for policy in evidence.all("NetworkPolicy") if name_of(policy) != _POLICY]
    objects = {"Service": services, "Pod": pods, "NetworkPolicy": policies}
    return evidence.with_facts(objects={**evidence.objects, **objects})
