"""Completion reads a running cluster and the shell at its prompt."""

import asyncio

import pytest

from podwire.apps.browser.completion import complete
from podwire.apps.browser.completion.sources import PageSources
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.userland.shell.context import Buffer, Console, Pipe
from podwire.emulator.userland.shell.run import run_command
from podwire.testing.backends.virtual import Simulated

pytestmark = pytest.mark.slow
SETUP = (
    "kubectl create namespace shop; kubectl -n shop run cart --image=nginx; "
    "kubectl config set-context --current --namespace=shop; "
    "mkdir -p /tmp/work/manifests ~/notes; cd /tmp/work; alias kg='k get'; greet() { :; }"
)
EXPECTED = {
    "tcpd": "ump ",
    "gree": "t ",
    "unal": "ias ",
    "vagr": "",
    "cat ": "manifests/",
    "cat ~/not": "es/",
    "cat /proc/sys/net/ipv4/ip_forw": "ard ",
    "cat /nowhere/": "",
    "k logs ": "cart ",
    "kg svc -n default ": "kubernetes ",
    "kg no ": "node-",
    "kg -n sh": "op ",
    "kg networkpol": "icies ",
    "ssh node-1": " ",
}


def test_sources_follow_the_shell_and_the_cluster() -> None:
    async def main(_: object) -> None:
        machines = Simulated(load_spec("nodes: 2"))
        await machines.start()
        keys, output, prompts = Pipe(), Buffer(), asyncio.Queue[str]()
        ctx = machines.working_nodes()[0].node.shell(
            stdin=keys.reader,
            stdout=output,
            stderr=output,
            interrupt=asyncio.Event(),
            send_prompt=prompts.put,
        )
        console = ctx.console = Console({"k": "kubectl"})
        sources = PageSources(lambda: console.at_prompt, machines, "/root/.kube/config")
        shell = asyncio.create_task(run_command(ctx, ["sh"]), name="shell")

        async def enter(line: str) -> None:
            keys.write(f"{line}\n".encode())
            await prompts.get()

        try:
            await prompts.get()
            await enter(SETUP)
            found = {line: complete(line, sources).insertion for line in EXPECTED}
            assert found == EXPECTED
            assert complete("k logs -n default ca", sources).insertion == ""
            await enter("echo '[' >~/.kube/config")
            assert sources.namespace() == "default"
            await enter("cat")
            assert (sources.files(""), complete("tcpd", sources).insertion) == ([], "ump ")
        finally:
            keys.close_write()
            await shell
            await machines.stop()

    simulate(main, seed=1)
