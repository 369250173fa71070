"""The ``podwire`` command, its map, and stock kubectl and helm."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import sys
from functools import partial
from typing import TYPE_CHECKING, Final

import aiohttp
from yarl import URL

from tests.bench.features.model import Feature, Peer, unique
from tests.bench.features.rows.objects import config_maps, pods
from tests.bench.features.rows.traffic import requests
from tests.bench.features.stages import HOST, REAL
from tests.support.builders import service
from tests.support.client_versions import fetched
from tests.support.reach.manifests import chain, obj

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from podwire import Object
    from tests.bench.features.model import Bench

PODWIRE: Final = (sys.executable, "-m", "podwire")
IDLE_S: Final = 2


def _as_list(objects: list[Object]) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})


def _argv(command: str) -> list[str]:
    program, *arguments = shlex.split(command)
    return [*PODWIRE, *arguments] if program == "podwire" else [program, *arguments]


async def _run(command: str, bench: Bench, count: int) -> None:
    """Time a command, in which COUNT is the size."""
    with bench.timed():
        await bench.command(*_argv(command.replace("COUNT", str(count))))


async def _with_pods(command: str, bench: Bench, count: int) -> None:
    async with pods(bench, count) as namespace:
        await _run(command.replace("NAMESPACE", namespace), bench, count)


async def _with_objects(verbs: list[str], bench: Bench, count: int) -> None:
    """Time the last of kubectl's commands on a file of ConfigMaps."""
    (bench.folder / "objects.json").write_text(_as_list(config_maps(count)))
    async with bench.namespace() as namespace:
        for verb in verbs:
            await _run(f"kubectl -n {namespace} {verb}", bench, count)


async def _changes(command: str, bench: Bench, count: int) -> None:
    async with bench.namespace() as namespace:
        await bench.cluster.apply(config_maps(count), namespace=namespace)
        await _run(f"{command} -n {namespace}", bench, count)


async def _custom_resources(bench: Bench, count: int) -> None:
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": size}}}
    spec = {
        "group": "bench.test",
        "scope": "Namespaced",
        "names": {"kind": "Crate", "plural": "crates"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    name = "crates.bench.test"
    await bench.cluster.apply(
        obj("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=spec)
    )
    await bench.cluster.wait(f"customresourcedefinition/{name}", "condition=Established")
    crates = [obj("bench.test/v1", "Crate", f"c{each}", size=each) for each in range(count)]
    (bench.folder / "crates.json").write_text(_as_list(crates))
    async with bench.namespace() as namespace:
        await _run(f"kubectl -n {namespace} create -f crates.json", bench, count)


async def _copy(bench: Bench, size_kb: int) -> None:
    (bench.folder / "blob").write_bytes(bytes(1000 * size_kb))
    await _run("kubectl cp blob tools:/tmp/blob", bench, size_kb)
    await bench.cluster.exec("tools", "rm", "/tmp/blob", check=True)


async def _helm(bench: Bench, count: int) -> None:
    helm = next(iter(fetched("helm").values()), "helm")
    templates = bench.folder / "chart/templates"
    templates.mkdir(parents=True, exist_ok=True)
    (templates.parent / "Chart.yaml").write_text("apiVersion: v2\nname: chart\nversion: 1.0.0\n")
    services = (json.dumps(service(f"s{each}")) for each in range(count))
    (templates / "services.yaml").write_text("\n---\n".join(services))
    async with bench.namespace() as namespace:
        await _run(f"{helm} install release ./chart -n {namespace}", bench, count)


async def _with_manifests(command: str, bench: Bench, count: int) -> None:
    (bench.folder / "shop.json").write_text(_as_list(chain(count)))
    await _run(command, bench, count)


async def _life(verbs: list[str], bench: Bench, nodes: int) -> None:
    """Time the last of the subcommands on a new cluster."""
    name = unique("life")
    try:
        await _run(f"podwire up --name {name} --detach --nodes COUNT --ttl 3m", bench, nodes)
        for verb in verbs:
            await _run(f"podwire {verb} --name {name}", bench, nodes)
    finally:
        await bench.command(*PODWIRE, "down", "--name", name)


@contextlib.asynccontextmanager
async def _open_map(bench: Bench) -> AsyncIterator[None]:
    """Run ``podwire ui`` with a viewer that has received its first frame."""
    pipe = asyncio.subprocess.PIPE
    ui = await asyncio.create_subprocess_exec(
        *PODWIRE,
        "ui",
        "--no-open",
        stdout=pipe,
        stderr=asyncio.subprocess.DEVNULL,
        cwd=bench.folder,
    )
    try:
        assert ui.stdout is not None
        url = URL((await ui.stdout.readline()).decode().strip())
        headers = {"Authorization": f"Bearer {url.query['token']}"}
        async with (
            aiohttp.ClientSession(headers=headers, read_bufsize=1 << 24) as http,
            http.get(url.with_path("/podwire/map")) as frames,
        ):
            frames.raise_for_status()
            assert await frames.content.readline()
            yield
    finally:
        ui.terminate()
        await ui.wait()


async def _idle(bench: Bench, count: int, *, has_map: bool = True) -> None:
    async with pods(bench, count), _open_map(bench) if has_map else contextlib.nullcontext():
        await asyncio.sleep(IDLE_S / 2)  # the pods' start is not idle time
        with bench.timed():
            await asyncio.sleep(IDLE_S)


async def _first_frame(bench: Bench, count: int) -> None:
    async with pods(bench, count), contextlib.AsyncExitStack() as stack:
        with bench.timed():
            await stack.enter_async_context(_open_map(bench))


# The tools read the journal and the Events, which the other rows would fill.
FRESH: Final = REAL._replace(name="fresh")
CLIENT: Final = Peer("the client alone", only_commands=True)
PYTHON: Final = Peer("Python's start", partial(_run, f"{sys.executable} -c pass"), HOST)
GET_PODS: Final = "kubectl get pods -n NAMESPACE -o wide"
KUBECTL: Final = Peer("`kubectl get`", partial(_with_pods, GET_PODS))
UP: Final = Peer("`up`", partial(_life, []))
RING: Final = "--networks gossip --topology ring --nodes 4 --runs 1 --settle 30s"
CURL: Final = "curl -sSf --noproxy * http://store/?n=[1-COUNT]"
CREATE: Final = "create -f objects.json"
WITH_PODS: Final = {
    "podwire.trace": ("podwire trace tools web.NAMESPACE:80", KUBECTL),
    "podwire.diagnose": ("podwire diagnose", KUBECTL),
    "podwire.status": ("podwire status", KUBECTL),
    "podwire.logs": ("podwire logs deployment/web -n NAMESPACE", KUBECTL),
    "podwire.kubectl": ("podwire kubectl --builtin get pods -n NAMESPACE -o yaml", KUBECTL),
    "kubectl.get": (GET_PODS, CLIENT),
    "kubectl.describe": ("kubectl describe deployment,service,node -n NAMESPACE", CLIENT),
}

FEATURES: Final = [
    Feature("podwire.up", "Nodes", 2, partial(_life, []), HOST, PYTHON),
    Feature("podwire.start", "Nodes", 2, partial(_life, ["stop", "start"]), HOST, UP),
    Feature(
        "podwire.reach",
        "Workloads",
        3,
        partial(_with_manifests, "podwire reach shop.json"),
        HOST,
        PYTHON,
    ),
    Feature(
        "podwire.changes",
        "Changes",
        10,
        partial(_changes, "podwire changes"),
        FRESH,
        Peer("`kubectl get`", partial(_changes, "kubectl get configmaps")),
    ),
    Feature(
        "podwire.exec",
        "Lines of output",
        20_000,
        partial(_run, "podwire exec node-0 -- seq COUNT"),
        FRESH,
        Peer("kubectl's", partial(_run, "kubectl exec tools -- seq COUNT")),
    ),
    Feature(
        "podwire.join",
        "Requests of curl",
        20,
        partial(_run, f"podwire join tools -- {CURL}"),
        FRESH,
        Peer("`session`", requests),
    ),
    Feature(
        "podwire.compare",
        "A ring of 4 nodes, seconds",
        10,
        partial(_run, f"podwire compare {RING} --duration COUNTs"),
        HOST,
        PYTHON,
    ),
    *(
        Feature(name, "Pods", 3, partial(_with_pods, command), FRESH, peer)
        for name, (command, peer) in WITH_PODS.items()
    ),
    Feature(
        "kubectl.apply",
        "ConfigMaps",
        10,
        partial(_with_objects, ["apply -f objects.json"]),
        FRESH,
        CLIENT,
    ),
    Feature(
        "kubectl.label",
        "ConfigMaps",
        10,
        partial(_with_objects, [CREATE, "label -f objects.json a=b"]),
        FRESH,
        CLIENT,
    ),
    Feature("kubectl.custom", "Custom resources with CEL", 10, _custom_resources, FRESH, CLIENT),
    Feature("kubectl.cp", "kB", 1000, _copy, FRESH, CLIENT),
    Feature("helm.install", "Services", 10, _helm, FRESH, CLIENT),
    Feature("map.open", "Until the first frame, pods", 3, _first_frame, FRESH, KUBECTL),
    Feature(
        "map.idle",
        f"{IDLE_S} idle seconds, pods",
        3,
        _idle,
        FRESH,
        Peer("no map", partial(_idle, has_map=False)),
    ),
]
