"""Evaluates the mutating and validating policies that are bound to a request.

Source: k8s.io/apiserver/pkg/admission/plugin/policy/{generic,mutating,validating}.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.admission.core.mutations import MutationError, mutated
from podwire.agents.apiserver.admission.core.policies import (
    ConditionError,
    Denial,
    conditions_fit,
    denied_error,
    refusals,
)
from podwire.agents.apiserver.admission.core.request import selectors_fit, version_meant
from podwire.emulator.kube.apimachinery.cel.program import Budget
from podwire.emulator.kube.apimachinery.convert import from_storage
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of
from podwire.emulator.kube.apimachinery.status import StatusError, forbidden

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.apiserver.admission.core.reinvocation import Reinvocation
    from podwire.agents.apiserver.admission.core.request import AdmissionContext, AdmissionRequest
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType

# Where policies are stored, and their bindings.
_VALIDATING: Final = ("validatingadmissionpolicies", "validatingadmissionpolicybindings")
_MUTATING: Final = ("mutatingadmissionpolicies", "mutatingadmissionpolicybindings")


class ConfigurationError(Exception):
    """A policy's ``paramKind`` does not exist, or a binding cannot find its parameters."""

    def __init__(self, text: str, *, is_binding: bool = True) -> None:
        super().__init__(f"failed to configure {'binding' if is_binding else 'policy'}: {text}")
        self.is_binding = is_binding


class _Bound(NamedTuple):
    """A policy and a binding that match a request, and the API version that the policy names."""

    policy: Object
    binding: Object
    version: str


class Policies:
    """Applies ValidatingAdmissionPolicies and MutatingAdmissionPolicies."""

    def __init__(
        self, stored: Callable[[str], list[Object]], registry: Registry, context: AdmissionContext
    ) -> None:
        """``stored`` returns all objects of a storage directory."""
        self._stored = stored
        self._registry = registry
        self._context = context

    def _bound(self, directories: tuple[str, str], request: AdmissionRequest) -> Iterator[_Bound]:
        """Yield the policies that match a request, sorted by policy name and binding name."""
        policies = {name_of(each): each for each in self._stored(directories[0])}
        versions = self._context.versions(request)
        by_name = sorted(
            self._stored(directories[1]), key=lambda each: (_policy_name(each), name_of(each))
        )
        for binding in by_name:
            policy = policies.get(_policy_name(binding))
            if policy is None:
                continue
            match = dig(policy, "spec", "matchConstraints") or {}
            version = self._meant(match, request, versions)
            own = dig(binding, "spec", "matchResources")
            if version and (own is None or self._meant(own, request, versions)):
                yield _Bound(policy, binding, version)

    def _meant(self, match: Object, request: AdmissionRequest, versions: list[str]) -> str:
        """The version that a policy or binding names for the request, "" if it is not meant."""
        policy = str(match.get("matchPolicy") or "")
        if not selectors_fit(match, request, self._context.namespace(request)):
            return ""
        if version_meant(items(match, "excludeResourceRules"), request, versions, policy):
            return ""
        rules = items(match, "resourceRules")
        return (
            version_meant(rules, request, versions, policy) if rules else request.resource.version
        )

    def _parameter_kind(self, policy: Object) -> ResourceType | None:
        """None if a policy has no parameters; ConfigurationError if there is no such kind."""
        kind = dig(policy, "spec", "paramKind")
        if kind is None:
            return None
        group, _, version = str(kind["apiVersion"]).rpartition("/")
        for resource in self._registry.resources(group, version):
            if resource.kind == kind["kind"]:
                return resource
        raise ConfigurationError(
            "failed to find resource referenced by paramKind: "
            f"'{kind['apiVersion']}, Kind={kind['kind']}'",
            is_binding=False,
        )

    def _parameters(
        self, resource: ResourceType | None, binding: Object, namespace: str
    ) -> list[Object | None]:
        """The parameters of a binding; ConfigurationError if they are missing."""
        reference = dig(binding, "spec", "paramRef")
        if resource is None or reference is None:
            return [None]
        where = str(reference.get("namespace") or namespace) if resource.namespaced else ""
        if resource.namespaced and not where:
            raise ConfigurationError(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped "
                "resources"
            )
        selector = from_label_selector(reference["selector"]) if reference.get("selector") else None
        found: list[Object | None] = [
            from_storage(resource, obj)
            for obj in sorted(self._stored(resource.directory), key=name_of)
            if str(dig(obj, "metadata", "namespace") or "") == where
            and reference.get("name") in (None, "", name_of(obj))
            and (selector is None or selector.matches(dig(obj, "metadata", "labels") or {}))
        ]
        if not found and reference.get("parameterNotFoundAction") != "Allow":
            raise ConfigurationError(
                "no params found for policy binding with `Deny` parameterNotFoundAction"
            )
        return found

    # Validating policies

    def may_deny(self, request: AdmissionRequest) -> bool:
        """Return whether a policy validates the request, without running an expression."""
        return any(self._bound(_VALIDATING, request))

    def validate(self, request: AdmissionRequest) -> None:
        """Raise StatusError if a policy denies the request."""
        denied: list[StatusError] = []
        for policy, binding, version in self._bound(_VALIDATING, request):
            found: list[Denial] = []
            try:
                kind = self._parameter_kind(policy)
                for parameters in self._parameters(kind, binding, request.namespace):
                    names = {**self._context.names(request, version, ""), "params": parameters}
                    found += refusals(policy, names)
            except ConfigurationError as error:
                # This denies the request regardless of the binding's validationActions.
                if dig(policy, "spec", "failurePolicy") != "Ignore":
                    by = name_of(binding) if error.is_binding else ""
                    denied.append(denied_error(request, name_of(policy), by, Denial(str(error))))
            actions = items(binding, "spec", "validationActions")
            for denial in found:
                if "Warn" in actions:
                    request.request_info.warnings.append(
                        f"Validation failed for ValidatingAdmissionPolicy '{name_of(policy)}' with "
                        f"binding '{name_of(binding)}': {denial.message}"
                    )
                if "Deny" in actions:
                    denied.append(denied_error(request, name_of(policy), name_of(binding), denial))
        if denied:
            raise denied[0]

    # Mutating policies

    def may_change(self, request: AdmissionRequest) -> bool:
        """Return whether a policy may change the object, without running an expression."""
        return any(self._bound(_MUTATING, request))

    def mutate(self, request: AdmissionRequest, round_: Reinvocation) -> AdmissionRequest:
        """The request with its object as policies want it; StatusError if one fails."""
        if request.obj is None:
            return request
        first = request.obj
        round_.begin(first)
        failures: list[tuple[str, str]] = []  # reason, text
        for bound in [*self._bound(_MUTATING, request)]:
            policy, binding, _ = bound
            by = f"policy '{name_of(policy)}' with binding '{name_of(binding)}'"
            found: list[tuple[str, str]] = []
            try:
                kind = self._parameter_kind(policy)
                for parameters in self._parameters(kind, binding, request.namespace):
                    request, errors = self._invoke(bound, parameters, request, round_)
                    found += [("Invalid", f"{by} denied request: {error}") for error in errors]
            except ConfigurationError as error:
                if not error.is_binding:
                    by = f'policy "{name_of(policy)}"'
                found.append(("Forbidden", f"{by} denied request: {error}"))
            if dig(policy, "spec", "failurePolicy") != "Ignore":
                failures += found
        if request.obj is not first:
            # Upstream also reinvokes the policy that made the last change.
            round_.note_change()
        round_.end(request.obj)
        if failures:
            raise _failed(request, failures)
        return request

    def _invoke(
        self,
        bound: _Bound,
        parameters: Object | None,
        request: AdmissionRequest,
        round_: Reinvocation,
    ) -> tuple[AdmissionRequest, list[str]]:
        """Apply the mutations of a policy with one object of parameters; report what failed."""
        policy, binding, version = bound
        names = {**self._context.names(request, version, ""), "params": parameters}
        try:
            if not conditions_fit(items(policy, "spec", "matchConditions"), names):
                return request, []
        except ConditionError as error:
            return request, [str(error)]
        key = (name_of(policy), name_of(binding), _place(parameters) if parameters else None)
        if not round_.is_due(key):
            return request, []
        errors: list[str] = []
        budget, has_applied = Budget(), False
        for mutation in items(policy, "spec", "mutations"):
            obj = names["object"]
            resource, types = self._context.types(request, obj)
            try:
                new = mutated(policy, mutation, names, budget, types)
            except MutationError as error:
                errors.append(str(error))
                continue
            has_applied = True
            if new is not obj and new.get("kind") == resource.kind:
                resource.strategy.set_defaults(new)
            names["object"] = new
        if has_applied:
            new = self._context.restored(request, names["object"], version)
            if new != request.obj:
                round_.note_change()
            request = request._replace(obj=new)
        if dig(policy, "spec", "reinvocationPolicy") == "IfNeeded":
            round_.mark_invoked(key)
        return request, errors


def _policy_name(binding: Object) -> str:
    return str(dig(binding, "spec", "policyName"))


def _place(obj: Object) -> tuple[str, str]:
    return str(dig(obj, "metadata", "namespace") or ""), name_of(obj)


def _failed(request: AdmissionRequest, failures: list[tuple[str, str]]) -> StatusError:
    """Return an error with the first failure as its message, and all failures as its causes."""
    resource, (reason, text) = request.resource, failures[0]
    error = forbidden(resource.plural, resource.group, request.name, text)
    causes = [{"message": each} for _, each in failures]
    return StatusError(403, reason, text, {**(error.details or {}), "causes": causes})
