"""Runs admission in upstream's order: the mutating phase, then the validating phase.

Most clusters configure no admission, so ``concerns`` is a cheap test that lets callers skip it.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.admission.core.reinvocation import Reinvocation
from podwire.agents.apiserver.admission.core.request import GROUP, AdmissionRequest, attributes
from podwire.agents.apiserver.admission.core.typed import Types
from podwire.agents.apiserver.definitions import shapes, with_types
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.host.control import image_rules
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.convert import from_storage, to_storage
from podwire.emulator.kube.apimachinery.lifecycle import complete_create
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, name_of
from podwire.emulator.kube.apimachinery.policy import podsecurity

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Awaitable, Callable

    from podwire.agents.apiserver.admission.policies import Policies
    from podwire.agents.apiserver.admission.webhooks import Caller, Webhooks
    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.call import Call, RequestInfo
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.worker_pool import WorkerPool
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType

    # (user, attributes of SubjectAccessReview) → whether it is allowed, and why.
    Authorize = Callable[[UserInfo, dict[str, str]], tuple[bool, str]]
    Do = Callable[[Callable[[], Object | None]], Awaitable[Any]]

MUTATING: Final = "mutatingwebhookconfigurations"
VALIDATING: Final = "validatingwebhookconfigurations"
BINDINGS: Final = "validatingadmissionpolicybindings"
MUTATING_BINDINGS: Final = "mutatingadmissionpolicybindings"
# Where the templates of workloads have their pod.
_TEMPLATES: Final = {
    "deployments.apps": ("spec", "template"),
    "replicasets.apps": ("spec", "template"),
    "statefulsets.apps": ("spec", "template"),
    "daemonsets.apps": ("spec", "template"),
    "jobs.batch": ("spec", "template"),
    "cronjobs.batch": ("spec", "jobTemplate", "spec", "template"),
    "replicationcontrollers": ("spec", "template"),
    "podtemplates": ("template",),
}
# What the server gives every object; a client may have chosen the name.
_IDENTITY: Final = ("name", "namespace", "uid", "creationTimestamp", "generation")
_PODS_CHECKED: Final = 3000  # of a namespace whose level changes (defaultNamespaceMaxPodsToCheck)


class AdmissionControl:
    """Runs the plug-ins that may mutate or reject a request."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        caller: Caller,
        rng: random.Random,
        log: logging.Logger,
        workers: WorkerPool,
        authorize: Authorize,
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._caller = caller
        self._rng = rng
        self._log = log
        self._workers = workers
        self._authorize = authorize
        self._made: Webhooks | None = None
        self._bound: Policies | None = None

    def _stored(self, directory: str) -> list[Object]:
        return [entry.obj for entry in self._cache.snapshot(directory)]

    def _has(self, directory: str) -> bool:
        return bool(self._cache.bucket(directory).entries)

    def concerns(self, resource: ResourceType, namespace: str) -> bool:
        """Return whether any plug-in may apply to writes of a resource."""
        if resource.group == GROUP:
            return False
        for directory in (MUTATING, VALIDATING, BINDINGS, MUTATING_BINDINGS):
            if self._cache.bucket(directory).entries:
                return True
        if resource.group_resource == "pods" and self._image_rules() is not None:
            return True
        return self._is_secured(resource, namespace)

    def _image_rules(self) -> Object | None:
        key = f"{image_rules.RULES_NAMESPACE}/{image_rules.RULES_NAME}"
        entry = self._cache.bucket("configmaps").entries.get(key)
        return None if entry is None else entry.obj

    def _is_secured(self, resource: ResourceType, namespace: str) -> bool:
        """Return whether Pod Security Standards apply to a resource."""
        kind = resource.group_resource
        if kind == "namespaces":
            return True
        if kind != "pods" and kind not in _TEMPLATES:
            return False
        for label in dig(self._namespace(namespace), "metadata", "labels") or ():
            if label.startswith(podsecurity.LABEL):
                return True
        return False

    def _namespace(self, name: str) -> Object | None:
        entry = self._cache.bucket("namespaces").entries.get(name)
        return None if entry is None else entry.obj

    @property
    def _webhooks(self) -> Webhooks:
        if self._made is None:
            # Imported late, because few clusters have webhooks.
            from podwire.agents.apiserver.admission.webhooks import Webhooks

            self._made = Webhooks(self._caller, self, self._rng, self._log, self._workers)
        return self._made

    @property
    def _policies(self) -> Policies:
        if self._bound is None:
            # Imported late, because few clusters have policies and so need CEL.
            from podwire.agents.apiserver.admission.policies import Policies

            self._bound = Policies(self._stored, self._registry, self)
        return self._bound

    async def admit_subresource(
        self, call: Call, info: RequestInfo, operation: str, obj: Object
    ) -> Object:
        """Admit the object that a client sends to a subresource, and return it as mutated."""
        if not self.concerns(call.resource, call.namespace):
            return obj
        place = call.resource, call.subresource, call.namespace, call.name
        request = AdmissionRequest(operation, *place, obj, None, info)
        obj = await self.mutate(request) or obj
        await self.validate(request._replace(obj=obj))
        return obj

    async def create(self, request: AdmissionRequest, *, is_changed: bool = False) -> Object:
        """Return a new object as it will be stored; raises StatusError if a plug-in rejects it.

        With ``is_changed``, ``mutate_invalid`` has already run the mutating phase.
        """
        assert request.obj is not None, "there is an object to create"
        obj = None if is_changed else await self._changed(request)
        obj = obj or request.obj
        await self.validate(request._replace(obj=obj))
        return obj

    async def mutate_invalid(self, request: AdmissionRequest, error: errors.StatusError) -> Object:
        """Let mutating plug-ins complete an invalid new object; raises ``error`` if none does."""
        obj = await self._changed(request)
        if obj is None:
            raise error
        return obj

    async def _changed(self, request: AdmissionRequest) -> Object | None:
        """Return the mutated and validated new object, or None if no plug-in changed it."""
        obj = request.obj or {}
        patched = await self.mutate(request._replace(obj=_as_sent(obj)))
        if patched is not None:
            meta = patched.setdefault("metadata", {})
            meta |= {key: obj["metadata"][key] for key in _IDENTITY if key in obj["metadata"]}
            patched |= {key: obj[key] for key in ("kind", "apiVersion")}
            await self._workers.run(partial(complete_create, request.resource, patched))
        return patched

    async def update(
        self,
        request: AdmissionRequest,
        prepare: Callable[[Object, Object | None], Object | None],
        change: Callable[[Object], Object],
        do: Do,
        show: Callable[[Object], Object] | None,
    ) -> Object | None:
        """Return an updated object as it will be stored; None if nothing changes.

        ``change`` applies the client's edit to the old object.  ``prepare(old, mutated)`` builds
        and validates the result from the plug-ins' version, or without one from that edit.  ``do``
        runs either function.  Plug-ins see what ``show`` returns for an object, such as a Scale.
        """
        old = request.old or {}
        show = show or (lambda obj: obj)
        request = request._replace(old=show(old))
        new: Object | None = None
        invalid: errors.StatusError | None = None
        try:
            new = await do(partial(prepare, old, None))
            request = request._replace(obj=show(new or old))
        except errors.StatusError as error:
            if error.code != 422:
                raise
            # As with new objects, a mutation may make it valid.
            invalid = error
            request = request._replace(obj=await do(partial(change, copy_json(old))))
        patched = await self.mutate(request)
        if patched is not None:
            new = await do(partial(prepare, old, patched))
        elif invalid is not None:
            raise invalid
        await self.validate(request._replace(obj=show(new or old)))
        return new

    async def mutate(self, request: AdmissionRequest) -> Object | None:
        """Run the mutating plug-ins; return None if the object is unchanged."""
        patched = await self._mutate_as_configured(request)
        # Last, because a webhook may inject a container or change an image.
        return self._replace_images(request, patched or request.obj) or patched

    def _replace_images(self, request: AdmissionRequest, pod: Object | None) -> Object | None:
        """Mark the containers in which a test's programs run."""
        stored = self._image_rules()
        is_pod = request.resource.group_resource == "pods" and not request.subresource
        if stored is None or pod is None or not is_pod or not dig(pod, "spec", "containers"):
            return None
        try:
            rules = image_rules.decode_rules(stored.get("data") or {})
        except UsageError as error:
            raise errors.forbidden("pods", "", request.name, str(error)) from None
        return image_rules.with_rules(pod, rules)

    async def _mutate_as_configured(self, request: AdmissionRequest) -> Object | None:
        """Apply mutating policies, then webhooks."""
        has_policies, has_hooks = self._has(MUTATING_BINDINGS), self._has(MUTATING)
        if request.is_exempt or not (has_policies or has_hooks):
            return None
        first = request.obj
        policies, hooks = Reinvocation(), Reinvocation()
        for _ in range(2):
            if has_policies:
                work = partial(self._policies.mutate, request, policies)
                is_meant = self._policies.may_change(request)
                request = await self._workers.run(work) if is_meant else work()
            if has_hooks:
                request = await self._webhooks.mutate(self._stored(MUTATING), request, hooks)
            if not (policies.wants_repeat or hooks.wants_repeat):
                break
        return None if request.obj == first else request.obj

    async def validate(self, request: AdmissionRequest) -> None:
        """Run the validating plug-ins; raises StatusError if one rejects the request."""
        if request.is_exempt:
            return
        if request.operation in ("CREATE", "UPDATE") and request.obj is not None:
            self._secure(request)
        if self._has(BINDINGS) and self._policies.may_deny(request):
            await self._workers.run(partial(self._policies.validate, request))
        if self._has(VALIDATING):
            await self._webhooks.validate(self._stored(VALIDATING), request)

    # What webhooks and policies know

    def versions(self, request: AdmissionRequest) -> list[str]:
        """Return the API versions in which the request's resource is served."""
        resource = request.resource
        return [
            each.version
            for each in self._registry.all()
            if (each.group, each.plural) == (resource.group, resource.plural)
        ]

    def namespace(self, request: AdmissionRequest) -> Object | None:
        """The object's namespace, None if it is in none."""
        return self._namespace(request.namespace) if request.resource.namespaced else None

    def _other(self, request: AdmissionRequest, version: str) -> ResourceType | None:
        resource = request.resource
        if version == resource.version:
            return None
        other = self._registry.find(resource.group, version, resource.plural)
        # What a webhook converts is validated as it was sent.
        return other if other is None or other.prepare is None else None

    def converted(
        self, request: AdmissionRequest, obj: Object | None, version: str
    ) -> Object | None:
        """The object in another version of its resource."""
        other = self._other(request, version)
        if obj is None or other is None or obj.get("kind") != request.resource.kind:
            return obj
        return from_storage(other, to_storage(request.resource, obj))

    def restored(self, request: AdmissionRequest, obj: Object, version: str) -> Object:
        """Undo ``converted``."""
        other = self._other(request, version)
        if other is None or obj.get("kind") != request.resource.kind:
            return obj
        return from_storage(request.resource, to_storage(other, obj))

    def types(self, request: AdmissionRequest, obj: Object) -> tuple[ResourceType, Types]:
        """The resource in the object's version, and its types."""
        resource = request.resource
        group, _, version = str(obj.get("apiVersion") or resource.group_version).rpartition("/")
        if obj.get("kind") in (None, resource.kind):
            resource = self._registry.find(group, version, resource.plural) or resource
            typed, types = with_types(resource)
            is_custom = resource.strategy.types is not None
            return resource, Types(types, typed.schema, is_custom=is_custom)
        name = f"{group.partition('.')[0] or 'core'}.{version}.{obj.get('kind')}"
        return resource, Types(shapes(), name)

    def names(self, request: AdmissionRequest, version: str, uid: str) -> Object:
        """Return the variables that CEL expressions can use for a request."""
        from podwire.emulator.kube.apimachinery.cel.authorization import (
            Attributes,
            Decision,
            authorizer,
        )

        def decide(query: Attributes, verb: str) -> Decision:
            user = request.request_info.user
            if query.user:
                user = type(user)(query.user, _account_groups(query.user))
            wanted = {**query._asdict(), "verb": verb}
            del wanted["user"]
            return Decision(*self._authorize(user, wanted))

        resource = request.resource
        about = Attributes(
            group=resource.group, resource=resource.plural, subresource=request.subresource,
            namespace=request.namespace, name=request.name,
        )  # fmt: skip
        return {
            "object": self.converted(request, request.obj, version),
            "oldObject": self.converted(request, request.old, version),
            "request": attributes(request, version, uid),
            "authorizer": authorizer(decide, about),
            "namespaceObject": self.namespace(request),
            "params": None,
        }

    # Pod Security Standards

    def _secure(self, request: AdmissionRequest) -> None:
        kind = request.resource.group_resource
        if kind == "namespaces" and not request.subresource:
            self._secure_namespace(request)
        elif kind == "pods" and request.subresource in ("", "ephemeralcontainers"):
            if request.old is None or _pods_differ(request.obj or {}, request.old):
                self._secure_pod(request, request.obj or {}, enforces=True)
        elif kind in _TEMPLATES and not request.subresource:
            template = dig(request.obj, *_TEMPLATES[kind])
            if isinstance(template, dict):
                self._secure_pod(request, template, enforces=False)

    def _secure_pod(self, request: AdmissionRequest, pod: Object, *, enforces: bool) -> None:
        labels = dig(self._namespace(request.namespace), "metadata", "labels")
        limits, _ = podsecurity.limits_of(labels)
        meta, spec = pod.get("metadata") or {}, pod.get("spec") or {}
        found = podsecurity.findings(limits["enforce"], meta, spec) if enforces else []
        if found:
            text = f'violates PodSecurity "{limits["enforce"]}": {podsecurity.describe(found)}'
            resource = request.resource
            raise errors.forbidden(resource.plural, resource.group, request.name, text)
        if found := podsecurity.findings(limits["warn"], meta, spec):
            request.request_info.warnings.append(
                f'would violate PodSecurity "{limits["warn"]}": {podsecurity.describe(found)}'
            )

    def _secure_namespace(self, request: AdmissionRequest) -> None:
        """Reject invalid labels, and warn of pods that a new level would reject."""
        from podwire.emulator.kube.apimachinery import fielderrors as fe

        limits, wrong = podsecurity.limits_of(dig(request.obj, "metadata", "labels"))
        before, had = podsecurity.limits_of(dig(request.old, "metadata", "labels"))
        if wrong and wrong != had:
            problems = [
                fe.invalid(f"metadata.labels[{label}]", value, text) for label, value, text in wrong
            ]
            raise errors.invalid("Namespace", "", request.name, problems)
        new, old = limits["enforce"], before["enforce"]
        levels = podsecurity.LEVELS
        milder = new.minor == old.minor and levels.index(new.level) <= levels.index(old.level)
        if request.old is None or milder:
            return
        pods = [p for p in self._stored("pods") if dig(p, "metadata", "namespace") == request.name]
        by_reason: dict[str, list[str]] = {}
        for pod in pods[:_PODS_CHECKED]:
            if found := podsecurity.findings(new, pod["metadata"], pod["spec"]):
                reasons = ", ".join(each.reason for each in found)
                by_reason.setdefault(reasons, []).append(name_of(pod))
        if by_reason:
            request.request_info.warnings.append(
                f'existing pods in namespace "{request.name}" violate the new PodSecurity enforce '
                f'level "{new}"'
            )
        request.request_info.warnings.extend(
            sorted(f"{_some(names)}: {reasons}" for reasons, names in by_reason.items())
        )


def _as_sent(obj: Object) -> Object:
    """A new object without the identity that it gets after webhooks have seen it."""
    meta = {key: value for key, value in obj["metadata"].items() if key not in _IDENTITY[2:]}
    base = meta.get("generateName")
    if base and meta["name"] != base and meta["name"].startswith(base):
        del meta["name"]
    return {**obj, "metadata": {**meta, "creationTimestamp": None}}


def _some(names: list[str]) -> str:
    """``web-1 (and 2 other pods)``."""
    others = len(names) - 1
    more = f" (and {counted(others, 'other pod')})" if others else ""
    return f"{min(names)}{more}"


def _pods_differ(new: Object, old: Object) -> bool:
    """Whether an update changes what the standards look at: containers and their images."""
    keys = ("containers", "initContainers", "ephemeralContainers")

    def looked_at(pod: Object) -> Any:
        return [[(c.get("name"), c.get("image")) for c in items(pod, "spec", key)] for key in keys]

    return bool(looked_at(new) != looked_at(old))


def _account_groups(user: str) -> tuple[str, ...]:
    """Return the groups of the user ``system:serviceaccount:NAMESPACE:NAME``."""
    namespace = user.split(":")[2]
    return (
        "system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated",
    )  # fmt: skip
