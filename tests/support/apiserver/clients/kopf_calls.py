"""An operator of ``kopf``, with a finalizer, a status, and handlers for a widget's whole life."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import kopf

from tests.support.apiserver.api_servers import TOKEN
from tests.support.apiserver.clients import kr8s_calls
from tests.support.apiserver.clients.comparison import FINALIZER, GROUP

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from tests.support.apiserver.clients.comparison import Calls


@contextlib.asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[tuple[kopf.ConnectionInfo, Any]]:
    """Yield the operator's credentials, and the client of its user."""
    cluster = json.loads(await asyncio.to_thread(Path(kubeconfig).read_text))["clusters"][0]
    server, ca = (cluster["cluster"][key] for key in ("server", "certificate-authority"))
    async with kr8s_calls.connect(kubeconfig) as api:
        yield kopf.ConnectionInfo(server=server, ca_path=ca, token=TOKEN), api


def _handlers(login: kopf.ConnectionInfo, seen: asyncio.Queue[Any]) -> kopf.OperatorRegistry:
    registry = kopf.OperatorRegistry()
    widgets = {"group": GROUP, "plural": "widgets", "labels": {"app": "a"}, "registry": registry}

    @kopf.on.login(registry=registry)
    async def log_in(**_: Any) -> kopf.ConnectionInfo:
        return login

    @kopf.on.event(**widgets)
    async def note(body: kopf.Body, **_: Any) -> None:
        seen.put_nowait(dict(body))

    @kopf.on.create(id="paint", **widgets)
    @kopf.on.update(id="paint", **widgets)
    async def paint(spec: kopf.Spec, **_: Any) -> str:
        return str(spec["color"])

    @kopf.on.delete(id="clean-up", **widgets)
    async def clean_up(**_: Any) -> str:
        return "done"

    return registry


async def _life_of_a_widget(connection: tuple[kopf.ConnectionInfo, Any], namespace: str) -> Any:
    login, api = connection
    seen: asyncio.Queue[Any] = asyncio.Queue()

    async def until(holds: Callable[[Any], bool]) -> Any:
        while not holds(obj := await seen.get()):
            pass
        return obj

    def is_painted(color: str) -> Callable[[Any], bool]:
        return lambda obj: obj.get("status", {}).get("paint") == color

    settings, stop = kopf.OperatorSettings(), asyncio.Event()
    settings.posting.enabled = False
    settings.scanning.disabled = True
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        group.create_task(
            kopf.operator(
                registry=_handlers(login, seen),
                settings=settings,
                namespaces=[namespace],
                standalone=True,
                stop_flag=stop,
            )
        )
        states = [await until(is_painted("red"))]
        widget = await kr8s_calls.Widget.get("a", namespace=namespace, api=api)
        await widget.patch({"spec": {"color": "green"}})
        states.append(await until(is_painted("green")))
        await widget.delete()
        states.append(await until(lambda obj: obj["metadata"]["finalizers"] == [FINALIZER]))
        stop.set()
    return states


CALLS: Final[Calls] = {"widgets": {"operator": _life_of_a_widget}}
