"""Explains why an Ingress has no controller or no address, or does not serve a request.

The explanations assume ingress-nginx.  For problems behind the controller, see
``ingress_backends``.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    reworded,
    with_effect,
)
from podwire.diagnosis.core.services.addresses import about_address
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.services.ingress_access import why_rejected
from podwire.diagnosis.core.services.ingress_backends import (
    about_ingress,
    why_backend_fails,
)
from podwire.diagnosis.core.services.traffic import unassigned
from podwire.diagnosis.core.views.objects import external_addresses, label, listed, selects, subject
from podwire.emulator.base.commands import advise
from podwire.emulator.base.go.flags import flag_value
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.typos import similar
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.userland.ingress.core.prediction import predict
from podwire.emulator.userland.ingress.core.routes import (
    arguments_of,
    is_controller,
    routes_at,
    routes_of,
    wanted_class,
)
from podwire.emulator.userland.ingress.core.rules import (
    DEFAULT_CLASS,
    is_ours,
    precedence,
    watches_without_class,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.kube.changes.undo import Undo
    from podwire.emulator.userland.ingress.core.routes import Route

# The ``spec.controller`` of ingress-nginx's IngressClass.
_INGRESS_NGINX: Final = "k8s.io/ingress-nginx"
# The statuses with which a proxy reports that its backend has failed.
_BACKEND_ERRORS: Final = (
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
)


def _has_address(ingress: Object) -> bool:
    return bool(items(ingress, "status", "loadBalancer", "ingress"))


def class_problem(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain why no controller serves an Ingress; None if one may."""
    if _may_be_served(ingress, evidence):
        return None
    finding = _about_class(ingress, evidence)
    own = subject("Ingress", ingress)
    suspects = search(evidence).of_kinds("Ingress", "IngressClass").since_creation(own)
    if undo := suspects.without_creations().repair(
        lambda trial: _may_be_served(trial.get(*own) or ingress, trial)
    ):
        cause = f"{finding.cause}; this follows a change: {undo.clause}"
        return reworded(finding, cause, remedy=by_undoing(undo))
    return finding


def _about_class(ingress: Object, evidence: Evidence) -> Finding:
    """Explain the class of an Ingress that has no controller from today's objects alone."""
    wanted = wanted_class(ingress)
    if existing := evidence.get("IngressClass", wanted):
        controller = dig(existing, "spec", "controller")
        cause = (
            f"Ingress {label(ingress)} has the address of ingress-nginx, which does not serve it: "
            f"its class {wanted} belongs to the controller {controller}"
        )
        advice = "Install that controller, or use another class"
        return about_ingress(FindingKind.INGRESS_CLASS, ingress, cause, advice)
    if wanted:
        reason = f"its class {wanted} does not exist"
    else:
        reason = f"it has no ingressClassName, and no IngressClass has {DEFAULT_CLASS}=true"
    classes = list(map(name_of, evidence.all("IngressClass")))
    cause = (
        f"No controller serves Ingress {label(ingress)}: {reason}; "
        f"the cluster has {listed(classes) or 'no IngressClass'}"
    )

    correct_class = similar(wanted, classes)
    if not correct_class and len(_class_controllers(evidence)) == 1:
        # All classes lead to the same controller.
        correct_class = classes[0]
    advice = "Name the class of a controller"
    if correct_class:
        advice = f"Set ingressClassName to {correct_class}"
    return about_ingress(
        FindingKind.INGRESS_CLASS,
        ingress,
        cause,
        advice,
        path=("spec", "ingressClassName"),
        value=correct_class,
    )


def _may_be_served(ingress: Object, evidence: Evidence) -> bool:
    """Return whether an Ingress has the class of a controller, or a controller takes it anyway."""
    classes, commands = evidence.all("IngressClass"), evidence.derived(_controller_commands)
    # ingress-nginx leaves its address in an Ingress that it no longer serves.
    if evidence.derived(_controller_addresses).intersection(external_addresses(ingress)):
        return any(_is_served_by(command, ingress, classes) for command in commands)
    if _has_address(ingress) and "ingressClassName" not in ingress["spec"]:
        return True
    if wanted := wanted_class(ingress):
        flag = f"--ingress-class={wanted}"
    else:
        flag = "--watch-ingress-without-class"
    if any(flag == word.removesuffix("=true") for command in commands for word in command):
        return True
    controllers = _class_controllers(evidence)
    return any(is_ours(ingress, classes, controller, class_name="") for controller in controllers)


def _is_served_by(command: Sequence[str], ingress: Object, classes: Sequence[Object]) -> bool:
    """Return whether ingress-nginx serves an Ingress if it runs with a command line."""
    return is_ours(
        ingress,
        classes,
        controller=flag_value(command, "controller-class", _INGRESS_NGINX),
        class_name=flag_value(command, "ingress-class", "nginx"),
        without_class=watches_without_class(command),
    )


def _controller_commands(evidence: Evidence) -> set[tuple[str, ...]]:
    """Return the command lines of ingress-nginx's present and future pods."""
    workloads = (*evidence.all("Deployment"), *evidence.all("DaemonSet"))
    pods = (*evidence.all("Pod"), *(workload["spec"]["template"] for workload in workloads))
    return {tuple(arguments_of(pod)) for pod in pods if is_controller(pod)}


def _controller_addresses(evidence: Evidence) -> set[str]:
    """Return the addresses that ingress-nginx publishes in its Ingresses."""
    addresses = set()
    for service in evidence.derived(controller_services):
        addresses.update(external_addresses(service))
    for command in evidence.derived(_controller_commands):
        addresses.update(flag_value(command, "publish-status-address", "").split(","))
    return addresses


def _class_controllers(evidence: Evidence) -> set[str]:
    """Return the controllers that the IngressClasses name."""
    classes = evidence.all("IngressClass")
    return {dig(ingress_class, "spec", "controller") for ingress_class in classes}


def why_no_address(ingress: Object, evidence: Evidence) -> Finding | None:
    """Explain why no controller has published an address for an Ingress."""
    if _has_address(ingress):
        return None
    if finding := class_problem(ingress, evidence):
        return finding
    symptom = f"Ingress {label(ingress)} has no address"

    ingress_class = evidence.get("IngressClass", ingress["spec"].get("ingressClassName", ""))
    controller = dig(ingress_class, "spec", "controller")
    if ingress_class and controller != _INGRESS_NGINX:
        cause = (
            f"{symptom}: the controller {controller} of its class {name_of(ingress_class)} "
            "has published none"
        )
        advice = "Install it, or use another class"
        return about_ingress(FindingKind.INGRESS_CLASS, ingress, cause, advice)

    # ingress-nginx publishes the address of its own Service.
    for service in evidence.derived(controller_services):
        if finding := why_no_endpoints(service, evidence) or unassigned(service, evidence):
            return with_effect(finding, symptom)
        if not external_addresses(service):
            cause = (
                f"{symptom}: its controller's Service {label(service)} has no load balancer address"
            )
            remedy = advise(
                "Set loadBalancerPool in the cluster file, or use that Service's node port",
                in_browser="Use that Service's node port",
            )
            if undo := undo_of_type(subject("Service", service), evidence):
                cause += f"; this follows a change: {undo.clause}"
                remedy = by_undoing(
                    undo,
                    "Undo that change, which publishes all of this controller's Ingresses again",
                )
            about = subject("Ingress", ingress)
            return Finding(FindingKind.INGRESS_ADDRESS, Depth.SERVICE, cause, remedy, about)
    return None


def undo_of_type(service: Subject, evidence: Evidence) -> Undo | None:
    """Return the undo of the change since which a Service is no longer a LoadBalancer."""
    if dig(evidence.get(*service), "spec", "type") == "LoadBalancer":
        return None
    edits = search(evidence).about(service)
    return edits.first(lambda undo: dig(undo.result, "spec", "type") == "LoadBalancer")


def controller_services(evidence: Evidence) -> list[Object]:
    """Return the Services in front of ingress-nginx; call it through ``Evidence.derived``."""
    services = []
    for workload in (*evidence.all("Deployment"), *evidence.all("DaemonSet")):
        if not is_controller(workload["spec"]["template"]):
            continue
        services += [service for service in evidence.all("Service") if selects(service, workload)]
    return services


def why_request_failed(
    host: str, path: str, status: int, evidence: Evidence, *, body: str = "", source: str = ""
) -> Finding | None:
    """Explain the error status with which the Ingress controller responded to a request.

    ``source`` is the client's address as the controller sees it.  Return None if the backend itself
    may have sent the status.
    """
    host = host.lower()
    path = path.partition("?")[0] or "/"
    # The scheme decides only about redirects.
    if prediction := predict(evidence.derived(served_routes), "https", host, path):
        if finding := why_rejected(prediction.route.ingress, status, body, source, evidence):
            return finding
        return why_backend_fails(prediction.route, evidence) if status in _BACKEND_ERRORS else None
    all_routes = _routes_by_age(evidence)
    host_routes = routes_at(all_routes, host)
    # The prediction does not know all syntax of regular expressions.
    if any(route.has_regex_paths and "(?" in route.path for route in host_routes):
        return None
    if status != HTTPStatus.NOT_FOUND:
        return None

    for route in host_routes:
        # No served route matches, so this one has no controller.
        if route.matches(path):
            return class_problem(route.ingress, evidence)
    if host_routes:
        return _no_rule_for_path(host, path, host_routes)
    return _no_rule_for_host(host, all_routes)


def _routes_by_age(evidence: Evidence) -> list[Route]:
    """Return all routes, those of the oldest Ingress first, because that one wins a conflict."""
    routes: list[Route] = []
    for ingress in sorted(evidence.all("Ingress"), key=precedence):
        routes += routes_of(ingress)
    return routes


def served_routes(evidence: Evidence) -> list[Route]:
    """Return the routes that have a controller; call it through ``Evidence.derived``."""
    routes = _routes_by_age(evidence)
    return [route for route in routes if _may_be_served(route.ingress, evidence)]


def _no_rule_for_path(host: str, path: str, host_routes: list[Route]) -> Finding:
    ingress = host_routes[0].ingress
    paths = listed(f"{route.path} ({route.path_type})" for route in host_routes)
    cause = f"Ingress {label(ingress)} has no rule for the path {path} of {host}, only {paths}"
    advice = "Request one of these paths, or add a rule"
    return about_ingress(FindingKind.INGRESS_PATH, ingress, cause, advice)


def _no_rule_for_host(host: str, all_routes: list[Route]) -> Finding:
    cause = f"No Ingress has a rule for the host {host}"
    if all_routes:
        cause += f"; there are rules for {listed(route.host for route in all_routes)}"
    remedy = Remedy("Request a host that has a rule, or add one; see", "kubectl get ingresses -A")
    return about_address(FindingKind.INGRESS_HOST, host, cause, remedy)
