"""Instances without a cluster, for the parts of served code that need no network."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire.testing.instances.instance import Instance, State
from podwire.testing.serving import files

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


class Pod:
    """Calls functions as the code of one instance."""

    def __init__(self, name: str, loop: asyncio.AbstractEventLoop) -> None:
        network: Any = None
        self.instance = Instance("default", name, network, loop=loop)

    def __call__(self, function: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        return self.instance.context().run(function, *args, **options)

    def die(self, *, crashes: bool = True) -> None:
        self.instance.state, self.instance.has_crashed = State.DEAD, crashes
        files.release(self.instance)


@pytest.fixture
def start() -> Iterator[Callable[[str], Pod]]:
    """Return a function that starts an instance in the pod with a name."""
    loop, pods = asyncio.new_event_loop(), list[Pod]()

    def start(name: str) -> Pod:
        pods.append(Pod(name, loop))
        return pods[-1]

    with files.files_in_pods():
        yield start
        for pod in pods:
            if pod.instance.state is not State.DEAD:
                pod.die(crashes=False)
    loop.close()
