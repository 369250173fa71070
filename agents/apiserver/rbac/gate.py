"""Authorizes requests with the current roles and bindings; a denial is status 403."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.authentication.authenticator import user_object
from podwire.agents.apiserver.config import MAP_PATH, TOPOLOGY_PATH
from podwire.agents.apiserver.rbac.core import reviews, writes
from podwire.agents.apiserver.rbac.core.attributes import Attributes, attributes_of, forbidden_error
from podwire.agents.apiserver.rbac.core.defaults import MASTERS
from podwire.agents.apiserver.rbac.core.impersonation import impersonation
from podwire.agents.apiserver.rbac.core.nodes import GROUP as NODES
from podwire.agents.apiserver.rbac.core.nodes import (
    NodePods,
    decide_for_node,
    foreign,
    foreign_creation,
    node_of,
)
from podwire.agents.apiserver.rbac.core.policy import GROUP, Decision, Policy
from podwire.agents.apiserver.rbac.derived_state import follow
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.status import forbidden

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.rbac.denials import Denials
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import (
        Lister,
        Registry,
        ResourceType,
        Strategy,
    )

    # (new, old or None, lister); raises StatusError.
    Check = Callable[[Object, Object | None, Lister], None]


class Gate:
    """Knows the cluster's roles and bindings."""

    def __init__(self, cache: Cache, registry: Registry, denials: Denials) -> None:
        self._cache, self._registry = cache, registry
        self.denials = denials
        # Set in the extension server, which gets only what a real API server has authorized.
        self.is_behind_authorizer = False
        self._policy = policy = Policy()
        self._pods = NodePods()
        follow(cache, "clusterroles", policy.put_role, policy.drop_role)
        follow(cache, "roles", policy.put_role, policy.drop_role)
        follow(cache, "clusterrolebindings", policy.put_binding, policy.drop_binding)
        follow(cache, "rolebindings", policy.put_binding, policy.drop_binding)
        follow(cache, "pods", self._pods.put, self._pods.drop)

    async def admit(self, request: Request, user: UserInfo) -> UserInfo:
        """Authorize a request, and return the user as whom it acts; raises StatusError 403."""
        impersonates = "impersonate-" in "".join(request.headers).lower()
        if (MASTERS in user.groups and not impersonates) or self.is_behind_authorizer:
            return user
        attributes = attributes_of(request.method, request.path, request.route)
        is_topology = request.path in (TOPOLOGY_PATH, MAP_PATH)
        if is_topology:
            attributes = Attributes("watch", "", "nodes")
        wanted = impersonation(request.headers.items()) if impersonates else None
        if attributes.resource:
            # What was granted before this request counts for it.
            await self._cache.fresh()
        if wanted is not None:
            for need in wanted.needs:
                self._require(user, need)
            user = wanted.user
        self._require(user, attributes, is_impersonated=wanted is not None)
        if is_topology:  # its faults name pods of all namespaces
            self._require(user, Attributes("watch", "", "pods"))
        if (node := node_of(user)) and (why := foreign(node, attributes, self._pods)):
            raise forbidden(attributes.resource, attributes.group, attributes.name, why)
        return user

    def require_create(self, call: Call) -> None:
        """Raise StatusError 403 unless the user may create the object that an update would."""
        if MASTERS not in call.user.groups:
            attributes = attributes_of("", "", call.request.route)
            self._require(call.user, attributes._replace(verb="create"))

    def _require(
        self, user: UserInfo, attributes: Attributes, *, is_impersonated: bool = False
    ) -> None:
        """Raise StatusError 403 for a denial, and record it unless the user is impersonated."""
        if NODES not in user.groups and self._policy.allows(user, attributes):
            return
        decision = self.decide(user, attributes)
        if not decision.allowed:
            if not is_impersonated:
                self.denials.add(user, attributes, decision.reason)
            raise forbidden_error(user, attributes, decision.reason)

    def decide(self, user: UserInfo, attributes: Attributes) -> Decision:
        """Decide whether a user may do something: by the node authorizer, and then by RBAC."""
        if MASTERS in user.groups or self.is_behind_authorizer:
            return Decision(True)
        node = node_of(user)
        if node is None:
            return self._policy.decide(user, attributes)
        first = Decision(False, f'unknown node for user "{user.name}"')
        if node:
            first = decide_for_node(node, attributes, self._pods)
            if first.allowed:
                return first
        second = self._policy.decide(user, attributes)
        if second.allowed:
            return second
        return Decision(False, "\n".join(filter(None, (first.reason, second.reason))))

    def may(self, user: UserInfo, attributes: dict[str, str]) -> tuple[bool, str]:
        """Whether a user may do what is asked, with the names that SubjectAccessReviews have."""
        decision = self.decide(user, Attributes(**attributes))
        return decision.allowed, decision.reason

    def resource(
        self, resource: ResourceType, user: UserInfo, name: str, subresource: str
    ) -> ResourceType:
        """Return a resource whose strategy has the checks that depend on the request's user.

        ``admit`` sees only the path.  Whether a write grants too much, or a node creates another
        node's object, depends on the body, so the write pipeline checks that.  Reviews get their
        results from the current roles in the same way.
        """
        strategy, policy, plural = resource.strategy, self._policy, resource.plural
        if strategy.review is not None and resource.kind != "TokenReview":
            review = strategy._replace(review=lambda obj, _: self._review(obj, user))
            return resource._replace(strategy=review)
        if resource.kind in ("Node", "Pod") and (node := node_of(user)):

            def check(new: Object, old: Object | None, peek: Lister) -> None:
                if old is None and (why := foreign_creation(node, new)):
                    raise forbidden(plural, "", name_of(new), why)

        elif resource.group == "certificates.k8s.io" and subresource:

            def check(new: Object, old: Object | None, peek: Lister) -> None:
                writes.check_decision(policy, user, subresource, new, old or new)

        elif MASTERS in user.groups or self.is_behind_authorizer:
            return resource
        elif resource.group == GROUP:

            def check(new: Object, old: Object | None, peek: Lister) -> None:
                writes.check_write(policy, user, plural, new, old, name)

        elif resource.group == "admissionregistration.k8s.io":

            def check(new: Object, old: Object | None, peek: Lister) -> None:
                writes.check_parameters(policy, user, resource, new, old, self._registry, peek)

        else:
            return resource
        return resource._replace(strategy=_checking(strategy, check))

    def _review(self, obj: Object, user: UserInfo) -> Object:
        match obj["kind"]:
            case "SelfSubjectReview":
                return {"userInfo": user_object(user)}
            case "SelfSubjectAccessReview":
                return reviews.may_i(obj, user, self.decide)
            case "SelfSubjectRulesReview":
                is_node = node_of(user) is not None
                return reviews.what_may_i(obj, user, self._policy, is_node=is_node)
        return reviews.may_she(obj, self.decide)


def _checking(strategy: Strategy, check: Check) -> Strategy:
    """Return a strategy that also checks each valid object before it is stored."""

    def admit(obj: Object, peek: Lister, rng: random.Random) -> None:
        check(obj, None, peek)
        strategy.admit(obj, peek, rng)

    def admit_update(new: Object, old: Object, peek: Lister) -> None:
        check(new, old, peek)
        strategy.admit_update(new, old, peek)

    return strategy._replace(admit=admit, admit_update=admit_update)
