"""Runs the steps of ``Network.scenario``, and prints the daemons' events as evidence."""

from __future__ import annotations

import asyncio
import contextlib
import re
import shlex
import sys
import time
from typing import TYPE_CHECKING, Any, Final

import yaml

from podwire.map.source import MapSource
from podwire.map.ui import browser
from podwire.map.ui.server import serving

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping
    from pathlib import Path

    from podwire.cli.lifecycle.demo import Demo

# Time to read a step's result, and to see it on the map.
PAUSE_S: Final = 2.0
CONVERGENCE_S: Final = 90.0
# The nodes' events arrive up to this long after they happen.
LATE_S: Final = 0.5


def run_scenario(demo: Demo, path: Path) -> None:
    """Start a cluster and its map, and run the steps; raises DemoError at the first that fails."""
    scenario = yaml.safe_load(path.read_text("utf-8"))
    demo.step(f"Start {scenario['nodes']} nodes: each is a process with its own member list")
    demo.start(scenario["nodes"])
    asyncio.run(_run_steps(demo, scenario["steps"]))


async def _run_steps(demo: Demo, steps: list[dict[str, Any]]) -> None:
    async with (
        serving(demo.name, 0) as access,
        contextlib.aclosing(MapSource(demo.name)) as source,
        contextlib.aclosing(source.frames({"protocol": []})) as lines,
    ):
        print(f"\n  Watch it on the map: {(url := f'{access.url}?view=protocol')}", flush=True)
        newest: dict[object, Any] = {}
        with browser.opened(url) if sys.stdout.isatty() else contextlib.nullcontext():
            await anext(events := _in_order(lines))  # subscribe before the first command
            for step in steps:
                await asyncio.sleep(PAUSE_S)
                demo.step(step["text"])
                started, left = time.time(), list(step.get("expect", []))
                if "apply" in step:
                    await _apply(demo, step["apply"])
                await _run(demo, step["run"])
                waiting = _expect(events, newest, left, list(step.get("show", [])), started)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(waiting, CONVERGENCE_S)
                demo.require(not left, f"no daemon reported {[each['match'] for each in left]}")
                await _run(demo, step.get("check", []))
            await asyncio.sleep(PAUSE_S)


async def _run(demo: Demo, commands: list[str]) -> None:
    """Run subcommands on the demo's cluster, and print them so that they work in any terminal."""
    for command in commands:
        subcommand, *arguments = shlex.split(command)
        argv = [subcommand, "--name", demo.name, *arguments]
        print(f"  $ podwire {shlex.join(argv)}", flush=True)
        await asyncio.to_thread(demo.podwire, *argv, print_output=True)


async def _apply(demo: Demo, manifest: str) -> None:
    """Create the objects of a manifest; it is not indented, so that it can be pasted."""
    print(f"  $ podwire kubectl --name {demo.name} apply -f - <<'EOF'\n{manifest}EOF", flush=True)
    path = demo.scratch / "manifest.yaml"
    path.write_text(manifest, "utf-8")
    argv = ("kubectl", "--name", demo.name, "apply", "-f", str(path))
    await asyncio.to_thread(demo.podwire, *argv, print_output=True)


async def _in_order(lines: AsyncIterator[Any]) -> AsyncIterator[Any]:
    """Yield the events by time, so that no effect is printed before its cause."""
    held: list[Any] = []
    async for line in lines:
        held = sorted(held + line["events"], key=lambda each: each["t"])
        while held and held[0]["t"] < line["now"] - LATE_S:
            yield held.pop(0)


async def _expect(
    events: AsyncIterator[Any],
    newest: dict[object, Any],
    required: list[Any],
    optional: list[Any],
    since: float,
) -> None:
    """Print and remove each expectation once it is met, until no required one is left.

    ``newest`` has the latest event by kind, node and peer, and is kept from step to step.
    """
    while required:
        event = await anext(events)
        if event["kind"] == "status" and event["state"] != "up":
            newest.update({k: {} for k, v in newest.items() if v.get("node") == event["node"]})
        newest[event["kind"], event.get("node"), event.get("peer")] = event
        if event["t"] < since:
            continue
        for expectations in (optional, required):
            for each in [each for each in expectations if _is_met(each, event, newest)]:
                expectations.remove(each)
                text = each.get("say") or event["text"]
                print(f"  {event['t'] - since:5.1f} s  {text}", flush=True)


def _is_met(
    expectation: Mapping[str, Any], event: Mapping[str, Any], newest: Mapping[object, Any]
) -> bool:
    patterns = expectation["match"]
    if not _matches(event, patterns):
        return False
    count = sum(_matches(known, patterns) for known in newest.values())
    return bool(count >= expectation.get("count", 1))


def _matches(event: Mapping[str, Any], patterns: Mapping[str, str]) -> bool:
    return all(re.fullmatch(pattern, event.get(key, "")) for key, pattern in patterns.items())
