"""``/healthz``, ``/livez`` and ``/readyz``, with ``verbose``, ``exclude`` and single checks.

Source: k8s.io/apiserver pkg/server/healthz/healthz.go.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from aiohttp import web

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.storage.store import Store

NAMES: Final = ("healthz", "livez", "readyz")
CHECKS: Final = ("ping", "etcd")
# The key that is read to see whether etcd answers.
HEALTH_KEY: Final = b"/registry/health"
# --etcd-healthcheck-timeout.
ETCD_TIMEOUT_S: Final = 2.0
_HEADERS: Final = {"Cache-Control": "no-cache, private", "X-Content-Type-Options": "nosniff"}


class _Options(NamedTuple):
    exclude: tuple[str, ...] = ()
    # Its presence counts, whatever its value.
    verbose: str | None = None


async def serve(request: Request, parts: list[str], store: Store) -> web.Response:
    """Answer ``/readyz`` and ``/readyz/etcd``; 500 if a check fails."""
    name, *single = parts
    if len(single) > 1 or not set(single) <= {*CHECKS}:
        return web.Response(status=404, text="404 page not found\n", headers=_HEADERS)
    options = request.decode(_Options)
    excluded = dict.fromkeys(options.exclude)
    lines, failed = [], False
    for check in single or CHECKS:
        if check in excluded:
            del excluded[check]
            lines.append(f"[+]{check} excluded: ok")
        elif check == "ping" or await reaches_etcd(store):
            lines.append(f"[+]{check} ok")
        else:
            failed = True
            lines.append(f"[-]{check} failed: reason withheld")
    if excluded:
        names = ",".join(f'"{each}"' for each in excluded)
        lines.append(f"warn: some health checks cannot be excluded: no matches for {names}")
    if failed:
        text = "\n".join([*lines, f"{name} check failed\n"])
        return web.Response(status=500, text=text, headers=_HEADERS)
    is_verbose = options.verbose is not None
    text = "\n".join([*lines, f"{name} check passed\n"]) if is_verbose else "ok"
    return web.Response(text=text, headers=_HEADERS)


async def reaches_etcd(store: Store) -> bool:
    """Whether etcd answers in time."""
    try:
        async with asyncio.timeout(ETCD_TIMEOUT_S):
            await store.load(HEALTH_KEY)
    except PodwireError, OSError, TimeoutError:
        return False
    return True
