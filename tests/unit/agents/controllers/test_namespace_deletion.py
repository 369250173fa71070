"""A namespace is emptied, also while the API server comes and goes."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from podwire.agents.controllers.namespace.loop import NamespaceLoop
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.resource import PODS


class Client:
    """An API server that becomes unreachable after its first response."""

    answered = False

    async def list(self, *_: object) -> Any:
        if self.answered:
            raise ApiUnreachableError("connection refused", sent=False)
        self.answered = True
        names = ("a", "b")
        return SimpleNamespace(
            items=[{"metadata": {"name": name, "namespace": "n", "uid": name}} for name in names]
        )

    async def delete(self, *_: object, **__: object) -> None:
        raise ApiUnreachableError("connection refused", sent=False)


async def test_an_api_server_outage_is_not_reported_as_a_bug() -> None:
    loop: Any = object.__new__(NamespaceLoop)
    loop._context = SimpleNamespace(client=Client())
    # Which the queue tries again without a traceback, other than a group of errors.
    with pytest.raises(ApiUnreachableError):
        await loop._empty(PODS, "n")
