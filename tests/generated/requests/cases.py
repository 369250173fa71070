"""Draws a case from a seed."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

import yaml

from podwire.emulator.kube.apimachinery.objects import dig
from tests.generated.requests import bodies, options
from tests.generated.requests.dice import Dice
from tests.generated.requests.kinds import FIXTURES, KINDS, NEW, TARGET
from tests.generated.requests.model import JSON, PATCH_TYPES, Body, Case, Edit, Request

if TYPE_CHECKING:
    from tests.generated.requests.kinds import Kind
    from tests.generated.requests.model import Object, Pairs

_CHANGES: Final = {"update": 6, "apply": 5, "merge-patch": 3, "strategic-patch": 2, "json-patch": 2}
VERBS: Final = _CHANGES | {
    "get": 2,
    "list": 4,
    "watch": 4,
    "create": 4,
    "delete": 7,
    "deletecollection": 4,
    "wrong-method": 1,
}
_PART_VERBS: Final = _CHANGES | {"get": 2, "wrong-method": 1}
_ONLY_CREATED: Final = {"create": 15, "wrong-method": 1}
_SUBRESOURCE_VERBS: Final = {
    "binding": _ONLY_CREATED,
    "eviction": _ONLY_CREATED,
    "token": _ONLY_CREATED,
    "finalize": {"update": 10, "merge-patch": 1, "wrong-method": 1},
    "log": {"get": 15, "wrong-method": 1},
    "exec": {"get": 8, "create": 8, "wrong-method": 1},
}
SUBRESOURCES: Final = sorted({name for kind in KINDS.values() for name in kind.subresources})
_METHODS: Final = {"create": "POST", "update": "PUT"} | dict.fromkeys(PATCH_TYPES, "PATCH")
_RBAC_VERBS: Final = (
    *("get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"),
    "escalate",
)
_BY_CREATOR: Final = (("fieldManager", "creator"),)


def merge_patch(path: str, *edits: Edit) -> Request:
    """Return an administrator's change."""
    manager = (("fieldManager", "editor"),)
    return Request("PATCH", path, Body({}, edits), manager, PATCH_TYPES["merge-patch"])


def _fixtures(dice: Dice, kind: Kind) -> tuple[Request, ...]:
    query = _BY_CREATOR if dice.chance(0.4) else ()
    made = [Request("POST", kind.collection, Body(kind.manifest(each)), query) for each in FIXTURES]
    if kind.kind == "Pod":
        account = Body({"metadata": {"name": "default"}, "automountServiceAccountToken": False})
        made.insert(0, Request("POST", KINDS["ServiceAccount"].collection, account))
    return tuple(made)


def _budget(dice: Dice) -> tuple[Request, ...]:
    kind = KINDS["PodDisruptionBudget"]
    status = Edit("status", kind.status | {"disruptionsAllowed": dice.choice((0, 1))})
    return (
        Request("POST", kind.collection, Body(kind.manifest(TARGET)), _BY_CREATOR),
        merge_patch(f"{kind.path_of(TARGET)}/status", status),
    )


def _prelude(
    dice: Dice, kind: Kind, subresource: str
) -> tuple[tuple[str, tuple[Request, ...]], ...]:
    path, steps = kind.path_of(TARGET), dict[str, tuple[Request, ...]]()
    if kind.status and dice.chance(0.7 if subresource == "eviction" else 0.2):
        steps["status"] = (merge_patch(f"{path}/status", Edit("status", kind.status)),)
    if subresource == "eviction" and dice.chance(0.5):
        steps["disruption budget"] = _budget(dice)
    if dice.chance(0.15):
        body = Body(kind.identity(TARGET), (Edit("metadata.labels.added", "first"),))
        manager = (("fieldManager", "other"),)
        steps["applied by other"] = (Request("PATCH", path, body, manager, PATCH_TYPES["apply"]),)
    hold = merge_patch(path, Edit("metadata.finalizers", [bodies.FINALIZER]))
    if dice.chance(0.6 if subresource == "finalize" else 0.2):
        is_held = kind.name not in {"Namespace", "BoundPod"} or dice.chance(0.5)
        steps["terminating"] = (*[hold] * is_held, Request("DELETE", path))
    elif dice.chance(0.15):
        steps["finalizer"] = (hold,)
    return tuple(steps.items())


def _read_collection(dice: Dice, kind: Kind, verb: str) -> Request:
    path = f"{kind.root}/{kind.plural}" if dice.chance(0.12) else kind.collection
    query = options.query(dice, options.listing(kind))
    if verb == "list":
        return Request("GET", path, query=query + options.not_watching(dice))
    if dice.chance(0.25):
        query = options.initial_events(dice) + query
    if dice.chance(0.15):
        path = kind.path_of(TARGET) if dice.chance(0.4) else path
        return Request("GET", path.replace(kind.root, f"{kind.root}/watch", 1), query=query)
    spelling = dice.choice(options.ODD_TRUE if dice.slips(0.2) else options.TRUE)
    return Request("GET", path, query=(("watch", spelling), *query))


def _deletion(dice: Dice, kind: Kind, verb: str, path: str) -> Request:
    body = None
    if dice.chance(0.5):
        body = bodies.misspelled(dice, Body({}, options.edits(dice, options.DELETE_BODY)))
    if verb == "delete":
        return Request("DELETE", path, body, options.query(dice, options.DELETE))
    query = options.query(dice, (*options.DELETE, *options.listing(kind)))
    return Request("DELETE", kind.collection, body, query)


def _write(dice: Dice, kind: Kind, verb: str, subresource: str, letter: str, path: str) -> Request:
    body = bodies.of_write(dice, kind, verb, subresource, letter)
    fields = options.PATCH if verb in PATCH_TYPES else options.WRITE
    query = options.query(dice, options.APPLY if verb == "apply" else fields)
    content_type = PATCH_TYPES.get(verb, "application/yaml" if body.syntax == "yaml" else JSON)
    path = kind.collection if verb == "create" and not subresource else path
    return Request(_METHODS[verb], path, body, query, content_type)


def _wrong_method(dice: Dice, kind: Kind, subresource: str, path: str) -> Request:
    if subresource:
        method = dice.choice(("GET", "POST", "PUT", "DELETE"))
    else:
        method, path = dice.choice(
            (
                ("POST", path),
                ("OPTIONS", path),
                ("PUT", kind.collection),
                ("PATCH", kind.collection),
                ("GET", f"{path}/unknown"),
                ("PUT", f"{path}/status"),
                ("GET", f"{path}/scale"),
            )
        )
    has_body = method in {"POST", "PUT", "PATCH"}
    return Request(method, path, Body(kind.manifest(TARGET)) if has_body else None)


def _request(dice: Dice, kind: Kind, verb: str, subresource: str) -> Request:
    if verb == "create" and not subresource:
        letter = TARGET if dice.slips(0.1) else NEW
    else:
        creates = verb in {"apply", "update"} and not subresource and dice.chance(0.3)
        letter = NEW if creates or dice.slips(0.06) else TARGET
    path = kind.path_of(letter) + (f"/{subresource}" if subresource else "")
    if verb == "wrong-method":
        return _wrong_method(dice, kind, subresource, path)
    if subresource in {"log", "exec"}:
        query = options.query(dice, options.LOG if subresource == "log" else options.EXEC)
        return Request(_METHODS.get(verb, "GET"), path, query=query)
    if verb == "get":
        return Request("GET", path, query=options.query(dice, options.GET))
    if verb in {"list", "watch"}:
        return _read_collection(dice, kind, verb)
    if verb in {"delete", "deletecollection"}:
        return _deletion(dice, kind, verb, path)
    return _write(dice, kind, verb, subresource, letter, path)


def _rule(dice: Dice, kind: Kind, verb: str, subresource: str) -> Object:
    needed = "patch" if verb in PATCH_TYPES else verb
    verbs = {*dice.some(_RBAC_VERBS, 0.35), *dice.some([needed], 0.7)} or {"get"}
    names = [kind.plural, *(f"{kind.plural}/{each}" for each in kind.subresources)]
    own = dice.choice((kind.plural, kind.plural, "*")) + (f"/{subresource}" if subresource else "")
    resources = {*dice.some(names, 0.3), *dice.some([own], 0.85)} or {kind.plural}
    rule = {"apiGroups": [kind.group], "resources": sorted(resources), "verbs": sorted(verbs)}
    if dice.chance(0.25):
        rule["resourceNames"] = [kind.name_of(each) for each in dice.sample((TARGET, NEW, "b"), 2)]
    return rule


def _only_own(query: Pairs) -> Pairs:
    """Restrict every label selector to the objects of this case."""
    if "labelSelector" not in dict(query):
        return (*query, ("labelSelector", "case=$TAG"))
    return tuple(
        (name, f"case=$TAG{',' * bool(value)}{value}" if name == "labelSelector" else value)
        for name, value in query
    )


def request_of(case: Case) -> Request:
    """Return the request as it is sent, which never concerns another case's objects."""
    request = case.request
    return replace(request, query=_only_own(request.query)) if case.is_shared else request


def _hangs_kubernetes(kind: Kind, request: Request) -> bool:
    """Return whether a request creates a Service without a name.

    kube-apiserver 1.34 then tries every address of the range, and allocates no other meanwhile.
    """
    if kind.name != "Service" or request.method != "POST" or request.body is None:
        return False
    try:
        sent = yaml.safe_load(request.body.text())
    except yaml.YAMLError:
        return False
    return not (dig(sent, "metadata", "name") or dig(sent, "metadata", "generateName"))


def generate(seed: int) -> Case:
    """Return the case of a seed."""
    dice = Dice(seed)
    subresource = ""
    kinds = list(KINDS.values())
    if dice.chance(0.4):
        subresource = dice.weighted(dict.fromkeys(SUBRESOURCES, 1) | {"status": 5, "scale": 4})
        kinds = [kind for kind in kinds if subresource in kind.subresources]
    kind = KINDS[dice.weighted({kind.name: kind.weight for kind in kinds})]
    verb = dice.weighted(_SUBRESOURCE_VERBS.get(subresource, _PART_VERBS) if subresource else VERBS)
    request = _request(dice, kind, verb, subresource)
    while _hangs_kubernetes(kind, request):
        request = _request(dice, kind, verb, subresource)
    request = replace(request, headers=options.headers(dice, request.content_type))
    is_collection = request.path.endswith(f"/{kind.plural}") and request.method != "POST"
    # A write that creates needs more than its own verb.
    may_create = request.method in {"PUT", "PATCH"} and request.path == kind.path_of(NEW)
    has_role = dice.chance(0.65 if may_create else 0.17)
    return Case(
        seed,
        kind,
        verb,
        subresource,
        _fixtures(dice, kind),
        _prelude(dice, kind, subresource),
        request,
        is_shared=is_collection and "/namespaces/$TAG/" not in request.path,
        rule=_rule(dice, kind, verb, subresource) if has_role else None,
        policy=dice.weighted({"": 40, "warn": 30 if subresource == "exec" else 8, "deny": 1}),
    )
