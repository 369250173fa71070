"""The ``podwire`` command in the page's shell."""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import replace

import pytest

from podwire.cli import overview
from podwire.cli.virtual_shell.commands import podwire_command, run_podwire
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.commands import advising_in_browser
from podwire.emulator.base.fault_kinds import SUBCOMMANDS
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from podwire.testing.backends.virtual import Simulated
from podwire.testing.observed import Completed

pytestmark = pytest.mark.slow
Shell = Callable[..., Awaitable[Completed]]
PODS = """kubectl apply -f - <<EOF
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeName: node-1, containers: [{name: main, image: nginx}]}
---
apiVersion: v1
kind: Pod
metadata: {name: client, labels: {run: client}}
spec: {nodeName: node-0, containers: [{name: main, image: busybox, command: [sleep, 1d]}]}
EOF
kubectl wait --for=condition=Ready pod --all"""


@contextlib.asynccontextmanager
async def cluster() -> AsyncGenerator[tuple[Simulated, Shell]]:
    machines = Simulated(load_spec("nodes: 2"))
    await machines.start()
    own = machines._node("node-0").node.shell
    commands = node_commands({"podwire": podwire_command(machines)})

    async def shell(script: str, interrupt_s: float | None = None) -> Completed:
        out, err, interrupt = Buffer(), Buffer(), asyncio.Event()
        ctx = replace(own(stdout=out, stderr=err, interrupt=interrupt), commands=commands)
        if interrupt_s is not None:
            asyncio.get_running_loop().call_later(interrupt_s, interrupt.set)
        return Completed(await run_command(ctx, ["sh", "-ec", script]), out.text, err.text)

    try:
        assert (await shell(PODS)).exit_code == 0
        yield machines, shell
    finally:
        await machines.stop()


def test_a_fault_is_injected_explained_and_healed() -> None:
    async def scenario(_: object) -> None:
        async with cluster() as (machines, shell):
            cut = await shell("podwire cut --name lesson node-0 node-1")
            assert cut.stdout.endswith("; 'podwire heal' restores the link\n")
            # Concurrent commands do not mix their output.
            traced, found, matrix = await asyncio.gather(
                shell("podwire trace -o json client web:80"),
                run_podwire(machines, ["diagnose"]),
                shell("podwire trace --matrix --nodes -o json"),
            )
            assert (traced.exit_code, json.loads(traced.stdout)["answer"]["ok"]) == (1, False)
            assert (found.exit_code, "podwire heal" in found.stdout) == (1, True)
            assert not json.loads(matrix.stdout)["ok"]
            assert (await shell("podwire trace --timeout 60 client web:80", 1)).exit_code == 130
            healed = (await shell("podwire heal")).stdout
            assert re.fullmatch(r"healed: .* is cut; it matched \d+ of your packets\n", healed)
            assert (await shell("podwire trace client web:80")).exit_code == 0
            await shell("podwire crash node-1")
            failed = await shell("podwire exec node-1 -- true")
            assert (failed.exit_code, "podwire heal node-1" in failed.stderr) == (1, True)
            assert (await shell("podwire heal node-1")).stdout == "healed: node-1\n"

    simulate(scenario)


def test_commands_run_on_machines_and_in_pods() -> None:
    expected = {
        "podwire exec node-1 -- hostname": (0, "node-1\n"),
        "podwire exec node-1 -- sh -c 'exit 3'": (3, ""),
        "echo a | podwire exec -i node-1 -- cat": (0, "a\n"),
        "echo a | podwire exec node-1 -- cat": (0, ""),
        "echo hostname | podwire shell node-1": (0, "node-1\n"),
        "echo hostname | podwire shell pod/web": (0, "web\n"),
        "podwire exec run=client -- hostname": (0, "client\n"),
        "echo a | podwire exec -n default -i web -- cat": (0, "a\n"),
        "podwire logs pod/web | grep -c 'start worker processes'": (0, "1\n"),
        "podwire kubectl --name lesson get pod web -o name": (0, "pod/web\n"),
    }

    async def scenario(_: object) -> None:
        async with cluster() as (_, shell):
            assert {line: (await shell(line))[:2] for line in expected} == expected
            assert (await shell("podwire exec node-1 -- sleep 600", 1)).exit_code == 130

    simulate(scenario)


def test_advice_needs_nothing_outside_the_page() -> None:
    async def scenario(_: object) -> None:
        with advising_in_browser():
            async with cluster() as (_, shell):
                await shell("kubectl run odd --image=example/odd; sleep 5")
                events = (await shell("kubectl describe pod odd")).stdout
                found = (await shell("podwire diagnose")).stdout
        assert "use a built-in one (" in events
        assert "Use a built-in image" in found
        assert "podwire images" not in events + found

    simulate(scenario)


def test_each_subcommand_works_or_is_rejected() -> None:
    errors = {
        "exec node-9 -- true": "unknown node 'node-9' (available: node-0, node-1)",
        "trace --svg a.svg client web": "--svg is not available in the browser",
        "diagnose --name other": "this page has only one cluster",
        "trce": "unknown subcommand 'trce'",
        "trace --bogus": "unrecognized arguments: --bogus",
        "logs etcd": "no log files in the browser",
        "calicoctl get nodes": "pod network does not have it",
    }

    async def scenario(_: object) -> None:
        async with cluster() as (_, shell):
            listed = (await shell("podwire help")).stdout
            for name in overview.subcommands().keys() - {"calicoctl"}:
                done = await shell(f"podwire {name} --help")
                if f"\n  {name} " in listed:
                    assert done.stdout.startswith(f"usage: podwire {name} "), name
                else:
                    assert name not in (*SUBCOMMANDS, "heal", "trace", "diagnose", "exec")
                    assert done.exit_code == 2
                    assert done.stderr.startswith(f"podwire: {name} is not available in the")
            for line, error in errors.items():
                done = await shell(f"podwire {line}")
                assert (done.exit_code, error in done.stderr) == (2, True), done

    simulate(scenario)
