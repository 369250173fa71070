"""Authorizes requests with the current roles and bindings; a denial is status 403."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.apiserver.authentication.authenticator import user_object
from podwire.agents.apiserver.config import MAP_PATH, TOPOLOGY_PATH
from podwire.agents.apiserver.rbac.core import reviews
from podwire.agents.apiserver.rbac.core.attributes import Attributes, attributes_of, forbidden_error
from podwire.agents.apiserver.rbac.core.defaults import (
    MASTERS,
)
from podwire.agents.apiserver.rbac.core.impersonation import impersonation
from podwire.agents.apiserver.rbac.core.nodes import (
    GROUP as NODES,
)
from podwire.agents.apiserver.rbac.core.nodes import (
    NodePods,
    decide_for_node,
    foreign,
    foreign_creation,
    node_of,
)
from podwire.agents.apiserver.rbac.core.policy import GROUP, Decision, Policy
from podwire.agents.apiserver.rbac.core.writes import check_write
from podwire.agents.apiserver.rbac.derived_state import follow
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.status import forbidden

if TYPE_CHECKING:
    import random

    from podwire.agents.apiserver.config import UserInfo
    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.rbac.denials import Denials
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister, ResourceType, Strategy


class Gate:
    """Knows the cluster's roles and bindings."""

    def __init__(self, cache: Cache, denials: Denials) -> None:
        self._cache = cache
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
        """The user as whom the request acts; StatusError 403 if he may not do what it asks."""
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
        if NODES not in user.groups and self._policy.allows(user, attributes):
            return
        decision = self.decide(user, attributes)
        if not decision.allowed:
            if not is_impersonated:
                self.denials.add(user, attributes, decision.reason)
            raise forbidden_error(user, attributes, decision.reason)

    def decide(self, user: UserInfo, attributes: Attributes) -> Decision:
        """Whether a user may do something, and why."""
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

    def resource(self, resource: ResourceType, user: UserInfo) -> ResourceType:
        """The resource as a user finds it: reviews are accurate, and grants are checked."""
        strategy = resource.strategy
        if strategy.review is not None and resource.kind != "TokenReview":
            review = strategy._replace(review=lambda obj, _: self._review(obj, user))
            return resource._replace(strategy=review)
        if resource.kind in ("Node", "Pod") and (node := node_of(user)):
            return resource._replace(strategy=_own_only(strategy, node, resource.plural))
        if resource.kind == "CertificateSigningRequest":
            return self._approving(resource, user)
        if resource.group != GROUP:
            return resource
        plural = resource.plural

        def admit(obj: Object, peek: Lister, rng: random.Random) -> None:
            strategy.admit(obj, peek, rng)
            check_write(self._policy, user, plural, obj, None)

        def prepare_for_update(new: Object, old: Object) -> None:
            strategy.prepare_for_update(new, old)
            check_write(self._policy, user, plural, new, old)

        return resource._replace(
            strategy=strategy._replace(admit=admit, prepare_for_update=prepare_for_update)
        )

    def _approving(self, resource: ResourceType, user: UserInfo) -> ResourceType:
        """Certificate requests, which a user approves who may do so for their signer."""
        approval = resource.subresource("approval")
        assert approval is not None
        assert approval.store is not None
        decide = approval.store

        def update(new: Object, old: Object) -> Object:
            signer = str(old["spec"].get("signerName", ""))
            names = (signer, f"{signer.partition('/')[0]}/*")
            attributes = (Attributes("approve", resource.group, "signers", name=n) for n in names)
            if not any(self.decide(user, each).allowed for each in attributes):
                why = f'user not permitted to approve requests with signerName "{signer}"'
                raise forbidden(resource.plural, resource.group, name_of(old), why)
            return decide(new, old)

        mine = approval._replace(store=update)
        others = tuple(each for each in resource.subresources if each is not approval)
        return resource._replace(subresources=(mine, *others))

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


def _own_only(strategy: Strategy, node: str, plural: str) -> Strategy:
    """The strategy of Nodes or pods, for the kubelet of a node."""

    def admit(obj: Object, peek: Lister, rng: random.Random) -> None:
        if why := foreign_creation(node, obj):
            raise forbidden(plural, "", name_of(obj), why)
        strategy.admit(obj, peek, rng)

    return strategy._replace(admit=admit)
