"""dig, host, nslookup and getent, as BIND's, busybox's and glibc's print the same answers.

``tools.txt`` has what the real ones printed when they queried the same server by its UDP port.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from podwire.emulator.userland.dns.listener import DnsListener
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.commands.dns.dig_options import parse
from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.dns_server import NameServer
from tests.support.programs.shells import place

RESOLV_CONF = """\
search default.svc.cluster.local svc.cluster.local cluster.local
nameserver 127.0.0.1
options ndots:5
"""
RECORDED = Path(__file__).with_name("tools.txt").read_text()
TALKS = re.findall(r"^\$ (.*)\n((?:.*\n)*?)\[(\d+)\]$", RECORDED, re.MULTILINE)


def known_names() -> NameServer:
    server = NameServer()
    server.add_service("web", "10.96.0.5")
    server.add_service("db", "None")
    endpoints = ({"addresses": [f"10.244.1.{n}"], "hostname": f"db-{n}"} for n in range(3))
    server.add_endpoints("db", *endpoints)
    target = "web.default.svc.cluster.local"
    server.add_service("alias", type="ExternalName", externalName=target)
    return server


def masked(text: str) -> str:
    """Without what differs each time."""
    text = re.sub(r"id: \d+", "id: N", text)
    text = re.sub(r"time: \d+ msec", "time: N msec", text)
    text = re.sub(r"hostmaster\.cluster\.local\. \d+", "hostmaster.cluster.local. N", text)
    return re.sub(r"WHEN: .*", "WHEN: N", text)


@pytest.mark.parametrize(("command", "output", "status"), TALKS, ids=[talk[0] for talk in TALKS])
async def test_output_is_that_of_the_real_tool(command: str, output: str, status: str) -> None:
    argv = command.split()
    files = {"/etc/resolv.conf": (RESOLV_CONF.encode(), 0.0)}
    context = place(MemoryFiles(lambda: 0.0, files=files))
    context.ns.link_set("lo", up=True)
    if argv[0] == "busybox":
        context.style = argv.pop(0)
        context.commands = image_commands(("busybox",))
    said = Buffer()
    context.stdout = context.stderr = said
    listener = DnsListener(known_names().server, context.network, context.clock, print)
    if "refused" not in output:
        await listener.start()
    try:
        code = await run_command(context, argv)
    finally:
        listener.close()
    assert (masked(said.text), code) == (masked(output), int(status))


@pytest.mark.parametrize("line", ["-p 5353 web db", "web db -p 5353", "-p 54 web -p 5353 db"])
def test_the_last_port_of_dig_applies_to_all_queries(line: str) -> None:
    assert [query.settings.port for query in parse(line.split())] == [5353, 5353]


def test_microseconds_after_a_name_apply_to_that_query() -> None:
    assert [query.microseconds for query in parse(["web", "-u", "db"])] == [True, False]


async def test_old_busybox_queries_the_whole_search_list() -> None:
    """As Kubernetes' pages on Services and StatefulSets print it, with busybox:1.28."""
    image = default_registry().resolve("busybox:1.28").image
    assert not default_registry().resolve("busybox").image.commands
    files = {"/etc/resolv.conf": (RESOLV_CONF.encode(), 0.0)}
    context = place(MemoryFiles(lambda: 0.0, files=files))
    context.ns.link_set("lo", up=True)
    context.style, context.commands = "busybox", image_commands(("busybox",), image.commands)
    listener = DnsListener(known_names().server, context.network, context.clock, print)
    await listener.start()
    try:
        for host, status, told in (
            ("web", 0, "Name:      web\nAddress 1: 10.96.0.5 web.default.svc.cluster.local\n"),
            (
                "db-1.db",
                0,
                "Name:      db-1.db\nAddress 1: 10.244.1.1 db-1.db.default.svc.cluster.local\n",
            ),
            ("nope", 1, "nslookup: can't resolve 'nope'\n"),
        ):
            said = Buffer()
            context.stdout = context.stderr = said
            assert await run_command(context, ["nslookup", host]) == status
            assert said.text == f"Server:    127.0.0.1\nAddress 1: 127.0.0.1\n\n{told}"
    finally:
        listener.close()
