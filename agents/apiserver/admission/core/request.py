"""Admission requests, and the rules and selectors that match them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.apiserver.admission.core.typed import Types
    from podwire.agents.apiserver.protocol.call import RequestInfo
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

GROUP: Final = "admissionregistration.k8s.io"


class AdmissionRequest(NamedTuple):
    """A request that webhooks and policies may modify or reject.

    ``obj`` and ``old`` are as the client sees them; ``old`` is None for CREATE, and ``obj`` for
    DELETE.  For a subresource, their kind is not always that of ``resource``.
    """

    operation: str
    resource: ResourceType
    subresource: str
    namespace: str
    name: str
    obj: Object | None
    old: Object | None
    request_info: RequestInfo

    @property
    def shown(self) -> Object:
        """The new object, or else the old one."""
        return self.obj or self.old or {}

    @property
    def is_exempt(self) -> bool:
        """Whether the request is for webhooks or policies, which cannot block their own repair."""
        return self.resource.group == GROUP


class AdmissionContext(Protocol):
    """What webhooks and policies need to know in addition to a request."""

    def versions(self, request: AdmissionRequest) -> list[str]:
        """Return the API versions in which the resource is served."""

    def namespace(self, request: AdmissionRequest) -> Object | None:
        """The object's namespace, None if it is in none."""

    def converted(
        self, request: AdmissionRequest, obj: Object | None, version: str
    ) -> Object | None:
        """The object in another version of its resource."""

    def restored(self, request: AdmissionRequest, obj: Object, version: str) -> Object:
        """Undo ``converted``."""

    def types(self, request: AdmissionRequest, obj: Object) -> tuple[ResourceType, Types]:
        """The resource in the object's version, and its types."""

    def names(self, request: AdmissionRequest, version: str, uid: str) -> Object:
        """Return the variables that CEL expressions can use."""


def _rule_fits(rule: Object, request: AdmissionRequest, version: str) -> bool:
    resource = request.resource
    if not {"*", request.operation} & {*items(rule, "operations")}:
        return False
    if not {"*", resource.group} & {*items(rule, "apiGroups")}:
        return False
    if not {"*", version} & {*items(rule, "apiVersions")}:
        return False
    scope = rule.get("scope") or "*"
    # A Namespace is not in a namespace.
    if scope != "*" and scope != ("Namespaced" if resource.namespaced else "Cluster"):
        return False
    part = request.subresource
    forms = {f"*/{part}", f"{resource.plural}/{part}", f"{resource.plural}/*", "*/*"}
    if not part:
        forms = {"*", resource.plural, "*/*", f"{resource.plural}/*"}
    if not forms & {*items(rule, "resources")}:
        return False
    names = items(rule, "resourceNames")
    return not names or request.name in names


def version_meant(
    rules: Iterable[Object], request: AdmissionRequest, versions: Iterable[str], policy: str
) -> str:
    """The version of the resource that some rule names, "" if none fits.

    ``versions`` are those in which the resource is served: the policy Equivalent accepts them all.
    """
    known = [request.resource.version]
    if policy != "Exact":
        known += [version for version in versions if version not in known]
    rules = tuple(rules)
    return next((v for v in known if any(_rule_fits(rule, request, v) for rule in rules)), "")


def _selects(selector: Object | None, labels: Any) -> bool:
    if not selector:
        return True
    try:
        parsed = from_label_selector(selector)
    except SelectorError:
        return False
    return parsed is None or parsed.matches(labels or {})


def selectors_fit(section: Object, request: AdmissionRequest, namespace: Object | None) -> bool:
    """Match the ``objectSelector``, and the ``namespaceSelector`` against ``namespace``."""
    is_namespace = request.resource.plural == "namespaces" and not request.resource.group
    if is_namespace:
        namespace = request.shown
    if namespace is not None and not _selects(
        section.get("namespaceSelector"), dig(namespace, "metadata", "labels")
    ):
        return False
    selector = section.get("objectSelector")
    return not selector or any(
        _selects(selector, dig(each, "metadata", "labels"))
        for each in (request.obj, request.old)
        if each is not None and "metadata" in each
    )


def gvk(resource: ResourceType, version: str, obj: Object | None) -> Object:
    """The kind of an object, which may be that of a subresource."""
    text = str((obj or {}).get("apiVersion") or resource.group_version)
    group, _, own = text.rpartition("/")
    kind = str((obj or {}).get("kind") or resource.kind)
    same = group == resource.group and kind == resource.kind
    return {"group": group, "version": version if same else own, "kind": kind}


def attributes(request: AdmissionRequest, version: str, uid: str) -> Object:
    """``request`` of an AdmissionReview, and in expressions, without the objects."""
    resource, user = request.resource, request.request_info.user
    options = request.request_info.options
    found: Object = {
        "uid": uid,
        "kind": gvk(resource, version, request.shown),
        "resource": {"group": resource.group, "version": version, "resource": resource.plural},
        "requestKind": gvk(resource, resource.version, request.shown),
        "requestResource": {
            "group": resource.group, "version": resource.version, "resource": resource.plural,
        },
        "name": request.name or name_of(request.shown),
        "namespace": request.namespace,
        "operation": request.operation,
        "userInfo": {
            "username": user.name,
            "uid": user.uid,
            "groups": list(user.groups),
            "extra": {key: list(values) for key, values in user.extra},
        },
        "dryRun": request.request_info.dry_run,
        "options": None if options is None else options.as_object(),
    }  # fmt: skip
    if request.subresource:
        found["subResource"] = found["requestSubResource"] = request.subresource
    return found
