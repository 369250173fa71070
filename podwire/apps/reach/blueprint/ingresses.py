"""Copies the Ingresses of a dump for ``podwire up --from``, and gives them a controller; pure.

If the dump has pods of ingress-nginx, the emulated one runs in them, so that its Services and
policies apply.  Otherwise the cluster installs its built-in controller, as for any Ingress.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.ingress import core as built_in
from podwire.apps.reach.blueprint.objects import only_keys, plain
from podwire.apps.reach.inputs.validation import read_ingress
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.client.meta import annotations_of, key_of
from podwire.emulator.userland.ingress.core.access import is_unenforced
from podwire.emulator.userland.ingress.core.routes import (
    arguments_of,
    is_controller,
    routes_of,
    wanted_class,
)
from podwire.emulator.userland.ingress.core.rules import (
    ANNOTATIONS,
    CLASS_ANNOTATION,
    DEFAULT_CLASS,
    PREFIX,
    options_of,
    precedence,
    watches_without_class,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

# The TCP ports of HTTP, HTTPS and the health check.
PORTS: Final = (80, 443, 10254)
# Of the Ingresses for one host, so many keep their order of age; each takes a second to create.
MAX_AGES: Final = 5
_FLAGS: Final = ("controller-class", "ingress-class", "publish-service", "publish-status-address")
# Authentication needs a Secret, which is not copied.
_COPIED: Final = ("canary", *(name for name in ANNOTATIONS if not name.startswith("auth-")))
_ANNOTATIONS: Final = (CLASS_ANNOTATION, *(PREFIX + name for name in _COPIED))
_UNKNOWN_CONTROLLER: Final = "podwire.dev/not-emulated"
_UNSERVED: Final = "Ingresses that are not served, because their controller is not emulated"
_ASSUMED_CLASSES: Final = "IngressClasses that are assumed to exist, because the dump has none"
_NO_CERTIFICATE: Final = "Ingresses with a self-signed certificate in place of their Secret"

_UNRESTRICTED: Final = "Ingresses without their authentication, rate limits or snippets"


def runs_controller(template: Object) -> bool:
    """Return whether a pod runs ingress-nginx with the ports that the emulated one has."""
    return is_controller(template) and flag_value(arguments_of(template), "http-port", "80") == "80"


def serve(spec: Object, container: Object, original: Object) -> None:
    """Turn a stand-in container of a pod's ``spec`` into the controller that ``original`` runs."""
    usual = _installed("Deployment")["spec"]["template"]["spec"]["containers"][0]
    words, arguments = arguments_of(original), usual["args"][:1]
    for flag in _FLAGS:
        if value := flag_value(words, flag, ""):
            arguments.append(f"--{flag}={value}")
    if watches_without_class(words):
        arguments.append("--watch-ingress-without-class")
    container |= only_keys(usual, ("image", "env")) | {"args": arguments}
    container["readinessProbe"] = usual["readinessProbe"] | {"periodSeconds": 2}
    spec["automountServiceAccountToken"] = True


def ingress_objects(
    inputs: Inputs, workloads: Sequence[Workload], differences: Differences
) -> tuple[list[Object], list[list[Object]]]:
    """Return what controllers need before they start, and the Ingresses in stages by their age."""
    controllers = [workload for workload in workloads if runs_controller(workload.templates[0])]
    ingresses = sorted(_valid_ingresses(inputs), key=precedence)
    if not ingresses and not controllers:
        return [], []

    # The ``spec.controller`` of each class that an emulated controller would serve.
    served = dict.fromkeys(built_in.CLASSES, built_in.CONTROLLER)
    for workload in controllers:
        words = arguments_of(workload.templates[0])
        name = flag_value(words, "ingress-class", "nginx")
        served[name] = flag_value(words, "controller-class", built_in.CONTROLLER)
    given = inputs.of_kind("IngressClass")
    classes = {name_of(obj): obj for obj in given or _assumed(ingresses, served, differences)}
    controller_of = served | {name: obj["spec"]["controller"] for name, obj in classes.items()}
    has_only_others = bool(given) and not any(
        controller_of[name] in served.values() for name in classes
    )

    for ingress in ingresses:
        name = wanted_class(ingress)
        is_foreign = name in classes and controller_of[name] not in served.values()
        lacks_controller = has_only_others or name not in ("", *built_in.CLASSES)
        if is_foreign or (lacks_controller and not controllers):
            differences.add(_UNSERVED, key_of(ingress))
        elif items(ingress, "spec", "tls"):
            differences.add(_NO_CERTIFICATE, key_of(ingress))
        options = options_of(ingress).items()
        if any(key not in _COPIED and is_unenforced(key, value) for key, value in options):
            differences.add(_UNRESTRICTED, key_of(ingress))

    if given:
        # The built-in default class would repair an Ingress that lacks one.
        default = built_in.CLASSES[0]
        classes.setdefault(default, _class(default, built_in.CONTROLLER))
    objects = [*classes.values(), *_permissions(controllers)]
    if controllers or has_only_others:
        # This account tells the cluster not to install its built-in controller.
        objects.append(plain(_installed("ServiceAccount")))
    return objects, _by_age(ingresses)


def _valid_ingresses(inputs: Inputs) -> Iterator[Object]:
    for document in inputs.references:
        if document.object["kind"] == "Ingress":
            reading = read_ingress(document.object)
            if reading.object and not reading.problems:
                yield reading.object


def _assumed(
    ingresses: Sequence[Object], served: dict[str, str], differences: Differences
) -> Iterator[Object]:
    """Yield the classes that evidently have a controller, since their Ingresses have an address."""
    for ingress in ingresses:
        name = dig(ingress, "spec", "ingressClassName")
        has_controller = name in served or items(ingress, "status", "loadBalancer", "ingress")
        if name and has_controller and name not in built_in.CLASSES:
            differences.add(_ASSUMED_CLASSES, name)
            yield _class(name, served.get(name, _UNKNOWN_CONTROLLER))


def _class(name: str, controller: str) -> Object:
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "IngressClass",
        "metadata": {"name": name, "annotations": {DEFAULT_CLASS: "false"}},
        "spec": {"controller": controller},
    }


def _permissions(controllers: Sequence[Workload]) -> list[Object]:
    subjects = []
    for workload in controllers:
        name = workload.templates[0]["spec"].get("serviceAccountName") or "default"
        subjects.append({"kind": "ServiceAccount", "name": name, "namespace": workload.namespace})
    if not subjects:
        return []
    return [_installed("ClusterRole"), _installed("ClusterRoleBinding") | {"subjects": subjects}]


def _by_age(oldest_first: Sequence[Object]) -> list[list[Object]]:
    """Put each Ingress in a later stage than the older ones for its hosts, which win a conflict."""
    stages: list[list[Object]] = [[] for _ in range(MAX_AGES)]
    next_stage: dict[str, int] = {}
    for given in oldest_first:
        hosts = {route.host for route in routes_of(given)}
        stage = max((next_stage.get(host, 0) for host in hosts), default=0)
        next_stage |= dict.fromkeys(hosts, min(stage + 1, MAX_AGES - 1))
        copy = plain(given, "spec", "status")
        copy["metadata"]["annotations"] = only_keys(annotations_of(given), _ANNOTATIONS)
        stages[stage].append(copy)
    return list(itertools.takewhile(bool, stages))


def _installed(kind: str) -> Object:
    """Return a new copy of one of the objects of the built-in controller."""
    return next(entry.obj for entry in built_in.installed() if entry.obj["kind"] == kind)
