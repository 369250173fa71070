"""The pod and Service that represent a host program in the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.host.control.program_annotations import HOST_PROGRAM, OUTSIDE_PROGRAM

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

# The program runs on the host, so the pod's container is only a placeholder.
IMAGE: Final = "registry.k8s.io/pause:3.10"
LABEL: Final = "app"
# Kubernetes clients prefer these variables to the in-cluster configuration.
CLIENT_VARIABLES: Final = ("KUBECONFIG", "KUBERNETES_MASTER")


class Pod(NamedTuple):
    """The pod of a program.  If the keeper ``owns`` it, the node deletes it after the keeper."""

    cluster: str
    namespace: str
    name: str
    uid: str
    owns: bool = False
    # If the program replaces an image: the container, and the rule that has selected it.
    container: str = ""
    rule: str = ""
    # The host's programs that the container's probes and hooks may run.
    programs: Sequence[str] = ()
    # The directories in which the container changes the host's files.
    shared: Sequence[str] = ()


def program_pod(name: str, namespace: str, labels: Mapping[str, str], node: str) -> Object:
    """A pod for a program that runs outside; ``node`` may be empty."""
    spec: Object = {
        "containers": [{"name": "program", "image": IMAGE}],
        # It terminates immediately when it is deleted.
        "terminationGracePeriodSeconds": 0,
    }
    if node:
        spec["nodeName"] = node
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": namespace, "labels": dict(labels)},
        "spec": spec,
    }


def host_program_pod(pod: Object, ready_port: int | None, service_account: str) -> Object:
    """Make a host program the container of a ``program_pod``; see ``program_keeper.py``.

    The pod is Ready while the program runs, once it listens on ``ready_port``.
    """
    annotations = {HOST_PROGRAM: str(ready_port or ""), OUTSIDE_PROGRAM: "true"}
    pod["metadata"].setdefault("annotations", {}).update(annotations)
    if service_account:
        pod["spec"]["serviceAccountName"] = service_account
    return pod


def service_for(name: str, namespace: str, port: int) -> Object:
    """A Service for the pods that are labelled with its name."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"selector": {LABEL: name}, "ports": [{"port": port, "targetPort": port}]},
    }


def target_port(service: Mapping[str, Any], port: int) -> int:
    """The port of pods behind a Service's ``port``."""
    for each in service["spec"].get("ports") or ():
        if each["port"] == port and isinstance(each.get("targetPort"), int):
            return int(each["targetPort"])
    return port


def ready_addresses(slices: Sequence[Mapping[str, Any]]) -> set[str]:
    """The addresses in EndpointSlices that get traffic."""
    return {
        address
        for each in slices
        for endpoint in each.get("endpoints") or ()
        if (endpoint.get("conditions") or {}).get("ready", True)
        for address in endpoint["addresses"]
    }
