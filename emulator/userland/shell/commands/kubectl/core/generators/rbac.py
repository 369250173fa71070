"""Generates ServiceAccounts, roles and their bindings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    parse_pairs,
    require,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request

_GROUP: Final = "rbac.authorization.k8s.io"
_RESOURCE_VERBS: Final = (
    *("*", "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"),
    *("proxy", "use", "bind", "escalate", "impersonate"),
)
_URL_VERBS: Final = ("*", "get", "post", "put", "delete", "patch", "head", "options")
# Targets of the verb "impersonate" that discovery does not list.
_IDENTITIES: Final = ("users", "groups", "userextras")


def _distinct(args: Arguments, flag: str) -> list[str]:
    values = args.all(flag)
    return ["*"] if "*" in values and flag != "resource-name" else list(dict.fromkeys(values))


def _verbs(args: Arguments) -> list[str]:
    if verbs := _distinct(args, "verb"):
        return verbs
    raise UsageError("at least one verb must be specified")


def _resource_rules(request: Request) -> list[Object]:
    """Return one rule for each API group of ``--resource``."""
    args, verbs = request.args, _verbs(request.args)
    by_group: dict[str, list[str]] = {}
    for text in _distinct(args, "resource"):
        group, resource = _resolve(request, text)
        by_group.setdefault(group, []).append(resource)
    for verb in verbs if by_group else ():
        if verb not in _RESOURCE_VERBS:
            request.warn(f"'{verb}' is not a standard resource verb")
    return [
        non_empty(
            apiGroups=[group],
            resources=list(dict.fromkeys(by_group[group])),
            resourceNames=_distinct(args, "resource-name"),
            verbs=verbs,
        )
        for group in sorted(by_group)
    ]


def _resolve(request: Request, text: str) -> tuple[str, str]:
    """Return ``("apps", "deployments/scale")`` for ``deploy/scale``."""
    type_name, slash, subresource = text.partition("/")
    resource, _, group = type_name.partition(".")
    kind = next((kind for kind in request.kinds if kind.is_called(type_name)), None)
    if kind is not None:
        resource, group = kind.resource.plural, kind.resource.group
    elif resource != "*" and not (
        resource in _IDENTITIES and "impersonate" in request.args.all("verb")
    ):
        where = f' in group "{group}"' if group else ""
        raise UsageError(f'the server doesn\'t have a resource type "{resource}"{where}')
    return group, resource + slash + subresource


def _url_rules(args: Arguments) -> list[Object]:
    urls, verbs = _distinct(args, "non-resource-url"), _verbs(args)
    if not urls:
        return []
    for verb in verbs:
        if verb not in _URL_VERBS:
            raise UsageError(f"invalid verb: '{verb}' for nonResourceURL")
    for url in urls:
        if url != "*" and not url.startswith("/"):
            raise UsageError("nonResourceURL should start with /")
        if "*" in url[:-1]:
            raise UsageError("nonResourceURL only supports wildcard matches when '*' is at the end")
    return [{"nonResourceURLs": urls, "verbs": verbs}]


def _role(request: Request) -> Object:
    rules = _resource_rules(request)
    if not rules:
        raise UsageError("at least one resource must be specified")
    return new_object(f"{_GROUP}/v1", "Role", request.name, rules=rules)


def _cluster_role(request: Request) -> Object:
    args = request.args
    role = new_object(f"{_GROUP}/v1", "ClusterRole", request.name, rules=None)
    if labels := parse_pairs(args.all("aggregation-rule")):
        if any(flag in args.options for flag in (*_RULE_FLAGS, "non-resource-url")):
            raise UsageError(
                "aggregation rule must be specified without nonResourceURLs, verbs, resources or "
                "resourceNames"
            )
        return role | {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": labels}]}}
    role["rules"] = _resource_rules(request) + _url_rules(args)
    if not role["rules"]:
        raise UsageError("one of resource or nonResourceURL must be specified")
    return role


def subjects_of(args: Arguments) -> list[Object]:
    """Return the subjects of ``--user``, ``--group`` and ``--serviceaccount``."""
    options = args.options
    subjects = [
        {"apiGroup": _GROUP, "kind": subject_kind, "name": name}
        for flag, subject_kind in (("user", "User"), ("group", "Group"))
        for name in options.get(flag, ())
    ]
    for text in options.get("serviceaccount", ()):
        namespace, _, name = text.partition(":")
        if not namespace or not name or ":" in name:
            raise UsageError("serviceaccount must be <namespace>:<name>")
        subjects.append({"kind": "ServiceAccount", "name": name, "namespace": namespace})
    return subjects


def _binding(request: Request, kind: str) -> Object:
    role = request.args.text("role")
    reference = {
        "apiGroup": _GROUP,
        "kind": "Role" if role else "ClusterRole",
        "name": role or request.args.text("clusterrole"),
    }
    fields = non_empty(roleRef=reference, subjects=subjects_of(request.args))
    return new_object(f"{_GROUP}/v1", kind, request.name, **fields)


def _role_binding(request: Request) -> Object:
    if bool(request.args.text("role")) == bool(request.args.text("clusterrole")):
        raise UsageError("exactly one of clusterrole or role must be specified")
    return _binding(request, "RoleBinding")


def _cluster_role_binding(request: Request) -> Object:
    require(request.args, "clusterrole")
    return _binding(request, "ClusterRoleBinding")


_RULE_FLAGS: Final = ("verb", "resource", "resource-name")
_BINDING_FLAGS: Final = ("clusterrole", "user", "group", "serviceaccount")
_SUBJECTS_USAGE: Final = "[--user=NAME] [--group=NAME] [--serviceaccount=NAMESPACE:NAME]"
SERVICE_ACCOUNT: Final = Generator(
    lambda request: new_object("v1", "ServiceAccount", request.name), {}
)
ROLE: Final = Generator(
    _role, dict.fromkeys(_RULE_FLAGS, Option()), "--verb=VERB --resource=TYPE[/SUBRESOURCE]"
)
CLUSTER_ROLE: Final = Generator(
    _cluster_role,
    dict.fromkeys((*_RULE_FLAGS, "non-resource-url", "aggregation-rule"), Option()),
    ROLE.usage,
)
ROLE_BINDING: Final = Generator(
    _role_binding,
    dict.fromkeys(("role", *_BINDING_FLAGS), Option()),
    f"(--role=NAME | --clusterrole=NAME) {_SUBJECTS_USAGE}",
)
CLUSTER_ROLE_BINDING: Final = Generator(
    _cluster_role_binding,
    dict.fromkeys(_BINDING_FLAGS, Option()),
    f"--clusterrole=NAME {_SUBJECTS_USAGE}",
)
