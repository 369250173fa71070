"""The Python API's programs in pods, their faults, and its tools."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import logging
import sys
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import httpx

from tests.bench.features.model import Feature, Peer, unique
from tests.bench.features.rows.traffic import get, requests
from tests.bench.features.stages import (
    HOST,
    LOOPBACK,
    REAL,
    VIRTUAL,
    VIRTUAL_CLOCK,
    application,
    on_both_clocks,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.bench.features.model import Bench

# A module that builds RECORDS objects, of which its program keeps KEPT.
INVENTORY: Final = """\
import asyncio

from tests.bench.features.stages import application

class Item:
    def __init__(self, number):
        self.shelves = [number % 7]

stock = {f"item-{number}": Item(number) for number in range(RECORDS)}
app = application()
app["stock"] = stock = dict(list(stock.items())[:KEPT])

async def audit():
    while True:
        await asyncio.sleep(60)

async def start(app):
    app["audit"] = asyncio.create_task(audit())

app.on_startup.append(start)
"""


async def _asgi(scope: Any, _receive: Any, send: Any) -> None:
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": bytes(300)})


def _wsgi(_environ: Any, start_response: Any) -> list[bytes]:
    start_response("200 OK", [("Content-Length", "300")])
    return [bytes(300)]


async def _served(program: Any, bench: Bench, count: int) -> None:
    name = unique("app")
    async with bench.cluster.serve(program, name=name, port=80, node="node-0"):
        await get(bench, name)
        await requests(bench, count, name)


async def _replicas(bench: Bench, count: int) -> None:
    with bench.timed():
        async with bench.cluster.serve(application, name=unique("app"), port=80, replicas=count):
            pass


async def _crash(bench: Bench, records: int, *, has_data: bool = True) -> None:
    name = unique("inventory")
    module = name.replace("-", "_")
    source = INVENTORY.replace("RECORDS", str(records)).replace("KEPT", str(records * has_data))
    (bench.folder / f"{module}.py").write_text(source)
    sys.path.insert(0, str(bench.folder))
    importlib.invalidate_caches()
    async with bench.cluster.serve(f"{module}:app", name=name, port=80):
        with bench.timed():
            async with bench.cluster.crash(name):
                pass
            await bench.cluster.wait(f"pod/{name}")
            await bench.cluster.wait(f"service/{name}", "served")
            await get(bench, name)
    sys.path.remove(str(bench.folder))


async def _faults(kind: str, target: str, bench: Bench, count: int) -> None:
    with bench.timed():
        for _ in range(count):
            async with getattr(bench.cluster, kind)(target, may_miss=True):
                pass


async def _calls(method: Callable[[Any], Any], bench: Bench, count: int) -> None:
    with bench.timed():
        for _ in range(count):
            await method(bench.cluster)


async def _nothing() -> None:
    pass


async def _httpx(bench: Bench, count: int) -> None:
    transport = bench.cluster.httpx_transport("client") if hasattr(bench, "cluster") else None
    async with httpx.AsyncClient(transport=transport, trust_env=False) as http:
        with bench.timed():
            for _ in range(count):
                (await http.get(f"http://{bench.host}/")).raise_for_status()


async def _lookups(bench: Bench, count: int) -> None:
    async def look_up() -> None:
        with bench.timed():
            for _ in range(count):
                await asyncio.get_running_loop().getaddrinfo("store", 80)

    await bench.cluster.call(look_up, pod="tools")


async def _host_program(bench: Bench, count: int, *, in_pod: bool = True) -> None:
    argv = ["curl", "-sSf", "--noproxy", "*", f"http://{bench.host}/?n=[1-{count}]"]
    with bench.timed():
        if in_pod:
            output = asyncio.subprocess.DEVNULL
            async with bench.cluster.run(argv, name=unique("curl"), stdout=output) as process:
                assert isinstance(process, asyncio.subprocess.Process)
                assert await process.wait() == 0
        else:
            await bench.command(*argv)


async def _logs(bench: Bench, count: int) -> None:
    written = asyncio.Event()

    async def worker() -> None:
        for number in range(count):
            logging.getLogger("worker").warning("line %d", number)
        written.set()
        await asyncio.Event().wait()

    name = unique("worker")
    logging.getLogger("worker").addHandler(logging.NullHandler())
    with bench.timed():
        async with bench.cluster.serve(worker, name=name):
            await written.wait()
            assert f"line {count - 1}" in await bench.cluster.logs(name)


async def _log_file(bench: Bench, count: int) -> None:
    logger = logging.Logger("file")
    with contextlib.closing(logging.FileHandler(bench.folder / "log")) as handler, bench.timed():
        logger.addHandler(handler)
        for number in range(count):
            logger.warning("line %d", number)


async def _threads(bench: Bench, count: int) -> None:
    with bench.timed():
        for _ in range(count):
            await asyncio.to_thread(int)


async def _timers(bench: Bench, count: int) -> None:
    with bench.timed():
        await asyncio.gather(*(asyncio.sleep(number % 50 / 1000) for number in range(count)))


async def _chaos(bench: Bench, seconds: int) -> None:
    with bench.timed():
        async with bench.cluster.chaos(targets=["store", "spare"], seed=5):
            await asyncio.sleep(seconds)


async def _idle(bench: Bench, seconds: int) -> None:
    with bench.timed():
        await asyncio.sleep(seconds)


_get_pod: Final = partial(_calls, lambda cluster: cluster.get("pod/tools"))
GET: Final = Peer("`get`", _get_pod)
AIOHTTP: Final = Peer("aiohttp's", partial(_served, application))
ASYNCIO: Final = Peer("real time", stage=HOST)
CALLS: Final[dict[str, tuple[int, Callable[[Any], Any]]]] = {
    "exec": (2, lambda cluster: cluster.exec("tools", "true", check=True)),
    "call": (2, lambda cluster: cluster.call(_nothing)),
    "routes": (5, lambda cluster: cluster.node("node-0").routes()),
    "topology": (5, lambda cluster: cluster.topology()),
}

FEATURES: Final = [
    *on_both_clocks("asgi", "Served ASGI, requests", 15, partial(_served, _asgi), AIOHTTP),
    *on_both_clocks("wsgi", "Served WSGI, requests", 15, partial(_served, _wsgi), AIOHTTP),
    *on_both_clocks(
        "httpx", "`httpx_transport`, requests", 15, _httpx, Peer("loopback", stage=LOOPBACK)
    ),
    *on_both_clocks("dns", "Lookups in a pod", 15, _lookups, Peer("requests", requests)),
    *on_both_clocks("replicas", "`serve`, replicas", 2, _replicas, GET),
    *on_both_clocks(
        "logs", "A served program's log, lines", 1000, _logs, Peer("a file", _log_file)
    ),
    *on_both_clocks(
        "crash",
        "`crash` and restart of served code, records",
        8000,
        _crash,
        Peer("dropping the data", partial(_crash, has_data=False)),
    ),
    *(
        feature
        for name, (size, method) in CALLS.items()
        for feature in on_both_clocks(name, f"`{name}`, calls", size, partial(_calls, method), GET)
    ),
    *(
        feature
        for kind in ("cut", "hang")
        for feature in on_both_clocks(
            kind, f"`{kind}` of a pod, faults", 2, partial(_faults, kind, "spare"), GET
        )
    ),
    Feature(
        "virtual.poweroff",
        "`poweroff`, faults",
        2,
        partial(_faults, "poweroff", "node-2"),
        VIRTUAL,
        GET,
    ),
    Feature("virtual.chaos", "`chaos`, seconds", 10, _chaos, VIRTUAL, Peer("no faults", _idle)),
    Feature("virtual.threads", "`to_thread`, calls", 300, _threads, VIRTUAL_CLOCK, ASYNCIO),
    Feature("virtual.timers", "Sleeping tasks", 2000, _timers, VIRTUAL_CLOCK, ASYNCIO),
    Feature(
        "real.run",
        "`run` of curl, requests",
        30,
        _host_program,
        REAL,
        Peer("loopback", partial(_host_program, in_pod=False), LOOPBACK),
    ),
]
