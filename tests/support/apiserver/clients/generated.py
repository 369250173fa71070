"""The calls that ``kubernetes`` and ``kubernetes_asyncio`` share: one generator makes both."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from tests.support.apiserver.clients.comparison import (
    GROUP,
    config_map,
    deployment,
    sidecar,
    widget,
)

if TYPE_CHECKING:
    from tests.support.apiserver.clients.comparison import Call, Calls

MERGE: Final = {"_content_type": "application/merge-patch+json"}
JSON: Final = {"_content_type": "application/json-patch+json"}
STRATEGIC: Final = {"_content_type": "application/strategic-merge-patch+json"}
APPLY: Final = {"_content_type": "application/apply-patch+yaml", "field_manager": "operator"}
_WRONG_UID: Final = {"preconditions": {"uid": "another"}}
_EVICTION: Final = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "a"}}
_TWO_MORE: Final = {"spec": {"replicas": 4}}


def _built_in(api: str, method: str, name: str = "", *body: Any, **options: Any) -> Call:
    names = [name] if name else []
    return lambda client, namespace: client.call(api, method, *names, namespace, *body, **options)


def _maps(verb: str, *args: Any, **options: Any) -> Call:
    return _built_in("CoreV1Api", f"{verb}_namespaced_config_map", *args, **options)


def _pods(verb: str, part: str, *args: Any, **options: Any) -> Call:
    return _built_in("CoreV1Api", f"{verb}_namespaced_pod{part}", "a", *args, **options)


def _deployments(verb: str, part: str, *args: Any, **options: Any) -> Call:
    return _built_in("AppsV1Api", f"{verb}_namespaced_deployment{part}", "a", *args, **options)


def _widgets(verb: str, part: str, *args: Any, **options: Any) -> Call:
    method = f"{verb}_namespaced_custom_object{part}"
    return lambda client, namespace: client.call(
        "CustomObjectsApi", method, GROUP, "v1", namespace, "widgets", *args, **options
    )


SHARED: Final[Calls] = {
    "configmaps": {
        "create": _maps("create", "", config_map("d")),
        "create again": _maps("create", "", config_map("a")),
        "create dry run": _maps("create", "", config_map("d"), dry_run="All"),
        "read": _maps("read", "a"),
        "list by label": _maps("list", label_selector="app in (a,c)"),
        "list with watch=False": _maps("list", watch=False, field_selector="metadata.name!=a"),
        "replace": _maps("replace", "a", config_map("a", "2")),
        "replace stale": _maps("replace", "a", config_map("a", "2", resourceVersion="1")),
        "merge patch": _maps("patch", "a", {"data": {"key": None, "new": "2"}}, **MERGE),
        "JSON patch": _maps("patch", "a", [{"op": "remove", "path": "/data/key"}], **JSON),
        "apply conflict": _maps("patch", "a", config_map("a", "2"), **APPLY),
        "apply force=True": _maps("patch", "a", config_map("a", "2"), force=True, **APPLY),
        "apply force=False": _maps("patch", "d", config_map("d"), force=False, **APPLY),
        "delete": _maps("delete", "a"),
        "delete dry run": _maps("delete", "a", dry_run="All"),
        "delete precondition": _maps("delete", "a", body=_WRONG_UID),
        "delete collection": _maps("delete_collection", label_selector="app!=b"),
        "delete collection limit": _maps("delete_collection", limit=2),
    },
    "deployments": {
        "strategic patch": _deployments("patch", "", sidecar(), **STRATEGIC),
        "apply force=True": _deployments("patch", "", deployment("a", "b:2"), force=True, **APPLY),
        "read scale": _deployments("read", "_scale"),
        "patch scale": _deployments("patch", "_scale", _TWO_MORE, **MERGE),
        "patch status": _deployments("patch", "_status", {"status": {"replicas": 1}}, **MERGE),
        "delete orphan_dependents": _deployments("delete", "", orphan_dependents=True),
        "delete foreground": _deployments("delete", "", propagation_policy="Foreground"),
    },
    "pods": {
        "delete with grace": _pods("delete", "", grace_period_seconds=20),
        "delete at once": _pods("delete", "", grace_period_seconds=0),
        "evict": _pods("create", "_eviction", _EVICTION),
        "evict precondition": _pods(
            "create", "_eviction", {**_EVICTION, "deleteOptions": _WRONG_UID}
        ),
    },
    "serviceaccounts": {
        "token": _built_in(
            "CoreV1Api",
            "create_namespaced_service_account_token",
            "default",
            {"spec": {"audiences": ["vault"], "expirationSeconds": 600}},
        ),
    },
    "widgets": {
        "create": _widgets("create", "", widget("c")),
        "list by field": _widgets("list", "", field_selector="spec.color=blue"),
        "patch status": _widgets("patch", "_status", "a", {"status": {"shards": 1}}, **MERGE),
        "patch scale": _widgets("patch", "_scale", "a", _TWO_MORE, **MERGE),
        "delete with finalizer": _widgets("delete", "", "a"),
    },
}
