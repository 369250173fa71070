"""The audit policy of the real API server, and what its events mean for the journal."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import parse_qs, urlsplit

from podwire.agents.apiserver.journal.core.actors import API_SERVER, is_users_write
from podwire.agents.apiserver.journal.core.entries import IGNORED_RESOURCES
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.changes.protocol import RUNS_GROUP, run_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

PATH: Final = "/audit"
DELETIONS: Final = ("delete", "deletecollection")
_ACCOUNT_PREFIX: Final = "system:serviceaccount:kube-system:"
# Their deletions are recorded if they remove a user's object (``is_lost_in_cascade``).
NAMESPACE_CONTROLLER: Final = f"{_ACCOUNT_PREFIX}namespace-controller"
_GARBAGE_COLLECTOR: Final = f"{_ACCOUNT_PREFIX}generic-garbage-collector"
# The policy cannot name user agents.  It names the busiest controllers, to spare them the webhook.
_BUSY_CONTROLLERS: Final = (
    "daemon-set", "deployment", "endpoint", "endpointslice", "job", "node", "replicaset",
    "service-account", "statefulset",
)  # fmt: skip
_UNSTORED_GROUPS: Final = ("authentication.k8s.io", "authorization.k8s.io")
# The only subresources that change an object's settings.
_SUBRESOURCES: Final = ("", "scale", "eviction")


class Write(NamedTuple):
    """A request that may change objects; ``name`` is "" for a collection or a generated name."""

    actor: str
    # False for a controller that deletes the objects of a namespace or an owner.
    is_by_user: bool
    verb: str
    group: str
    version: str
    plural: str
    namespace: str
    name: str
    label_selector: str = ""
    field_selector: str = ""
    # The attached test that has sent it.
    run: str = ""


def policy(ignored_groups: Iterable[str]) -> Object:
    """Return the policy; another part of the control plane records the ``ignored_groups``."""
    own_users = [API_SERVER, "system:kube-controller-manager", "system:kube-scheduler"]
    own_users += [f"{_ACCOUNT_PREFIX}{name}-controller" for name in _BUSY_CONTROLLERS]
    ignored: list[Object] = [{"group": group} for group in (*_UNSTORED_GROUPS, *ignored_groups)]
    transient = [{"group": group, "resources": [plural]} for group, plural in IGNORED_RESOURCES]
    writes = {"level": "RequestResponse", "verbs": ["create", "update", "patch"]}
    # A policy has no wildcard for groups; ``write_of`` ignores the subresources of the others.
    ignored.append({"group": "", "resources": ["*/status", "*/token", "*/proxy", "*/exec"]})
    rules = [
        {"level": "None", "users": own_users},
        {"level": "None", "userGroups": ["system:nodes"]},
        {"level": "None", "resources": ignored},
        {"level": "None", "nonResourceURLs": ["*"]},
        {**writes, "userGroups": [RUNS_GROUP], "omitManagedFields": False},
        {"level": "None", "resources": transient},
        # Only the response has a generated name, and the object before controllers react to it.
        writes,
        {"level": "Metadata", "verbs": list(DELETIONS)},
    ]
    return {
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["ResponseStarted"],
        "omitManagedFields": True,
        "rules": rules,
    }


def write_of(event: Object) -> Write | None:
    """Return the request of an audit event; None if the journal does not record it."""
    target = event.get("objectRef") or {}
    subresource = target.get("subresource", "")
    query = parse_qs(urlsplit(event.get("requestURI", "")).query)
    if not target.get("resource") or subresource not in _SUBRESOURCES or "dryRun" in query:
        return None
    verb = "delete" if subresource == "eviction" else event["verb"]
    actor = (event.get("impersonatedUser") or event["user"]).get("username", "")
    is_by_user = is_users_write(actor, event.get("userAgent", ""))
    is_cascade = verb in DELETIONS and actor in (NAMESPACE_CONTROLLER, _GARBAGE_COLLECTOR)
    if not (is_by_user or is_cascade):
        return None
    is_namespace = (target.get("apiGroup", ""), target["resource"]) == ("", "namespaces")
    return Write(
        actor=actor,
        is_by_user=is_by_user,
        verb=verb,
        group=target.get("apiGroup", ""),
        version=target.get("apiVersion", ""),
        plural=target["resource"],
        # A request for a namespace is also in that namespace.
        namespace="" if is_namespace else target.get("namespace", ""),
        name=target.get("name") or dig(event, "responseObject", "metadata", "name") or "",
        label_selector=query.get("labelSelector", [""])[0],
        field_selector=query.get("fieldSelector", [""])[0],
        run=run_of(event["user"].get("groups") or ()),
    )


def is_created_by(event: Object, obj: Object) -> bool:
    """Return whether a request has created an object, and not another client meanwhile."""
    uid = dig(event, "responseObject", "metadata", "uid")
    return bool(event["responseStatus"]["code"] == 201 and uid == obj["metadata"].get("uid"))


def updated_by(event: Object, before: Iterable[Object]) -> list[Object]:
    """Return the result of an update; nothing if the response is another kind, such as a Scale."""
    response = event.get("responseObject") or {}
    kinds = {(obj["apiVersion"], obj["kind"]) for obj in before}
    return [response] if (response.get("apiVersion"), response.get("kind")) in kinds else []


def changes_of(
    write: Write, before: Iterable[Object], after: Iterable[Object]
) -> list[tuple[Object | None, Object | None]]:
    """Return the old and the new version of each object that a successful request has changed.

    A terminating object counts as deleted, and so does one that another has replaced.
    """
    old_objects, new_objects = _living(before), _living(after)
    if write.verb in DELETIONS:
        return [(old, None) for uid, old in old_objects.items() if uid not in new_objects]
    return [(old_objects.get(uid), new) for uid, new in new_objects.items()]


def _living(objects: Iterable[Object]) -> dict[str, Object]:
    """Return the objects that are not terminating, by UID."""
    living = {}
    for obj in objects:
        if not obj["metadata"].get("deletionTimestamp"):
            living[obj["metadata"].get("uid", "")] = obj
    return living
