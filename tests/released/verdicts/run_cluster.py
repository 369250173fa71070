"""Prints the verdicts of ``trace`` and ``diagnose`` for a file in ``clusters/``, as JSON.

It uses only the public API, so that it runs with any release.  The file has these fields:

``cluster``  a cluster file
``setup``    the steps that run once
``cases``    by name, with the optional fields ``steps``, ``trace`` (source and target) and ``undo``

The cases share the cluster and run in order.  After each one, its faults are healed, its objects
are deleted, and its ``undo`` steps run.  ``take_step`` lists the kinds of steps.
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import yaml

import podwire

# Virtual time in which pods start, fail or disappear, and daemons apply a change.
SETTLE_S = 6


async def take_step(cluster: podwire.Cluster, step: dict[str, Any], undo: AsyncExitStack) -> None:
    match step:
        case {"apply": manifest}:
            (made,) = await cluster.apply(manifest)
            name = f"{made['kind'].lower()}/{made['metadata']['name']}"
            namespace = made["metadata"].get("namespace", "default")
            undo.push_async_callback(cluster.delete, name, namespace=namespace)
        case {"sh": script, "in": place}:
            done = await cluster.exec(place, "sh", "-ec", script)
            assert done.exit_code == 0, f"{script}: {done.stderr}"
        case {"fault": [method, *arguments], **options}:
            await undo.enter_async_context(getattr(cluster, method)(*arguments, **options))
        case {"cut": [near, far], "for": seconds}:
            async with cluster.cut(near, far):
                await asyncio.sleep(seconds)
        case {"wait": [name, condition]}:
            await cluster.wait(name, condition)
        case {"sleep": seconds}:
            await asyncio.sleep(seconds)
        case _:
            raise ValueError(f"unknown step: {step}")


async def take_steps(
    cluster: podwire.Cluster, steps: list[dict[str, Any]], undo: AsyncExitStack
) -> None:
    """Take the steps and let the cluster settle, unless the last one says how long to wait."""
    for step in steps:
        await take_step(cluster, step, undo)
    if not steps or "sleep" not in steps[-1]:
        await asyncio.sleep(SETTLE_S)


async def diagnose(cluster: podwire.Cluster) -> dict[str, Any]:
    kinds = sorted({str(each.kind) for each in await cluster.diagnose()})
    return {"exit_code": 1 if kinds else 0, "kinds": kinds}


async def trace(cluster: podwire.Cluster, source: str, target: str) -> dict[str, Any]:
    """Return the verdict of a trace, whose cause has no kind in the public API."""
    try:
        traced = await cluster.trace(source, target)
    except podwire.UsageError:
        return {"exit_code": 2}
    return {"exit_code": 0 if traced.delivered else 1, "has_cause": bool(traced.cause)}


async def verdicts_of(document: dict[str, Any], cluster_file: Path) -> dict[str, Any]:
    found = {}
    never_undone = AsyncExitStack()
    async with podwire.Cluster(cluster_file, time="virtual") as cluster:
        await take_steps(cluster, document["setup"], never_undone)
        for name, case in document["cases"].items():
            async with AsyncExitStack() as undo:
                if "steps" in case:
                    await take_steps(cluster, case["steps"], undo)
                found[f"{name}/diagnose"] = await diagnose(cluster)
                if "trace" in case:
                    found[f"{name}/trace"] = await trace(cluster, *case["trace"])
            if "steps" in case:
                await take_steps(cluster, case.get("undo", []), never_undone)
    return found


def main() -> None:
    document = yaml.safe_load(Path(sys.argv[1]).read_text())
    with tempfile.TemporaryDirectory() as directory:
        cluster_file = Path(directory, "cluster.yaml")
        cluster_file.write_text(yaml.safe_dump(document["cluster"]))
        found = podwire.run(lambda: verdicts_of(document, cluster_file), time="virtual", seed=0)
    print(json.dumps(found))


if __name__ == "__main__":
    main()
