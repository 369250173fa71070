"""Third-party clients, connected to a cluster."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path
    from types import ModuleType


async def kr8s_client(kubeconfig: Path) -> Any:
    """A ``kr8s.asyncio.Api``."""
    return await _installed("kr8s").asyncio.api(kubeconfig=str(kubeconfig))


async def official_client(kubeconfig: Path) -> Any:
    """A ``kubernetes_asyncio.client.ApiClient``, which its user closes."""
    _installed("kubernetes_asyncio")
    config = _installed("kubernetes_asyncio.config")
    return await config.new_client_from_config(config_file=str(kubeconfig), persist_config=False)


def _installed(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name != name:
            raise
        raise UsageError(f"{name} is not installed: pip install {name}") from None
