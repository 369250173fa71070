"""The calls of ``lightkube``."""

from __future__ import annotations

import contextlib
import itertools
from typing import TYPE_CHECKING, Any, Final

from lightkube import ApiError, Client, KubeConfig
from lightkube.generic_resource import create_namespaced_resource
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import ConfigMap, Pod
from lightkube.types import CascadeType, PatchType

from tests.support.apiserver.clients.comparison import GROUP, config_map, sidecar

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from tests.support.apiserver.clients.comparison import Call, Calls

Widget: Final = create_namespaced_resource(GROUP, "v1", "Widget", "widgets")
_SCALE: Final = {"metadata": {"name": "a"}, "spec": {"replicas": 4}}


@contextlib.asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[Client]:
    with Client(KubeConfig.from_file(kubeconfig), trust_env=False) as client:
        yield client


def _call(method: str, *args: Any, **options: Any) -> Call:
    def call(client: Client, namespace: str) -> Any:
        try:
            result = getattr(client, method)(*args, namespace=namespace, **options)
        except ApiError as error:
            return error.status.code
        return [each.to_dict() for each in result] if method == "list" else _plain(result)

    return call


def _plain(result: Any) -> Any:
    return None if result is None else result.to_dict()


def _map(name: str, value: str, namespace: str) -> ConfigMap:
    return ConfigMap.from_dict(config_map(name, value, namespace=namespace))


def _apply_over_create(*, force: bool) -> Call:
    def call(client: Client, namespace: str) -> Any:
        client.create(_map("d", "1", namespace))
        apply = _call("apply", _map("d", "2", namespace), field_manager="operator", force=force)
        return apply(client, namespace)

    return call


def _watch(client: Client, namespace: str) -> Any:
    with contextlib.closing(client.watch(ConfigMap, namespace=namespace)) as stream:
        events = sorted(itertools.islice(stream, 3), key=lambda event: event[1].metadata.name)
        client.delete(ConfigMap, "b", namespace=namespace)
        return [(kind, obj.to_dict()) for kind, obj in (*events, next(stream))]


def _replace_only_the_status(client: Client, namespace: str) -> Any:
    client.delete(Widget, "a", namespace=namespace)
    version = client.get(Widget, "a", namespace=namespace).metadata.resourceVersion
    status = Widget.Status(metadata={"name": "a", "resourceVersion": version}, status={"shards": 1})
    return _call("replace", status, "a")(client, namespace)


CALLS: Final[Calls] = {
    "configmaps": {
        "get missing": _call("get", ConfigMap, "d"),
        "list in pages": _call("list", ConfigMap, chunk_size=2),
        "watch": _watch,
        "replace": lambda c, namespace: _plain(c.replace(_map("a", "2", namespace))),
        "set labels": _call("set", ConfigMap, "a", labels={"app": None, "new": "1"}),
        "apply over create": _apply_over_create(force=False),
        "apply forced": _apply_over_create(force=True),
        "delete dry run": _call("delete", ConfigMap, "a", dry_run=True),
        "delete collection": _call("deletecollection", ConfigMap),
    },
    "deployments": {
        "strategic patch": _call("patch", Deployment, "a", sidecar()),
        "replace scale": _call("replace", Deployment.Scale.from_dict(_SCALE), "a"),
        "apply scale": _call("apply", Deployment.Scale.from_dict(_SCALE), "a", field_manager="hpa"),
        "delete orphan": _call("delete", Deployment, "a", cascade=CascadeType.ORPHAN),
    },
    "pods": {"delete with grace": _call("delete", Pod, "a", grace_period=5)},
    "widgets": {
        "replace only the status": _replace_only_the_status,
        "get scale": _call("get", Widget.Scale, "a"),
        "strategic patch": _call("patch", Widget, "a", {"spec": {"shards": 1}}),
        "merge patch": _call("patch", Widget, "a", {"spec": {"x": 1}}, patch_type=PatchType.MERGE),
    },
}
