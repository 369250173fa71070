"""``import`` in a Corefile: snippets, files and patterns, at the start and on reload."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import dns.message
import pytest

from podwire.emulator.userland.dns.core import corefile
from podwire.emulator.userland.dns.core.corefile import CorefileError, parse_corefile
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePod, ImagePods

MAIN = "/etc/coredns/Corefile"
FILES = {
    "custom/b.override": "cache 30\n",
    "custom/a.override": "errors\n",
    "custom/empty.override": "",
    "custom/corp.server": "corp.test:53 {\n  import ../nested/one\n}\n",
    "nested/one": "import two\n",
    "nested/two": "whoami\n",
    "names": "10.0.0.1 db\n",
    "snippets": "(common) {\n  log\n}\n",
    "cycle/a": "import b\n",
    "cycle/b": "log\nimport a\n",
}


def parsed(text: str, log: list[str] | None = None) -> list[str]:
    """Each server block as one line: zones, then directives with their blocks in brackets."""
    contents = {f"/etc/coredns/{name}": (data.encode(), 0.0) for name, data in FILES.items()}
    files = MemoryFiles(lambda: 0.0, files=contents)
    blocks = parse_corefile(
        text,
        MAIN,
        env={"DIR": "custom"},
        read=lambda path: files.read(path).decode(),
        listdir=files.listdir,
        log=pytest.fail if log is None else log.append,
    )
    return [
        " ".join(
            [
                *block.zones,
                *(
                    each.name + "".join(f"[{line.words[-1].text}]" for line in each.block)
                    for each in block.directives
                ),
            ]
        )
        for block in blocks
    ]


@pytest.mark.parametrize(
    ("text", "blocks"),
    [
        (". {\n import /etc/coredns/custom/*.override\n log\n}", [". errors cache log"]),
        (". {\n import custom/?.override\n}", [". errors cache"]),
        (". {\n import {$DIR}/a.override\n}", [". errors"]),
        (". {\n import */two\n}", [". whoami"]),
        (".\nimport custom/*.override\nlog", [". errors cache log"]),
        (". {\n log\n}\nimport custom/*.server", [". log", "corp.test. whoami"]),
        (". {\n hosts {\n  import names\n  fallthrough\n }\n}", [". hosts[db][fallthrough]"]),
        ("import snippets\n. {\n import common\n}", [". log"]),
        ("(a) {\n import b\n}\n(b) {\n log\n}\n. {\n import a\n}", [". log"]),
        ("(names) {\n}\n. {\n import names\n}", ["."]),
        ("(unused) {\n import missing\n}\n. {\n log\n}", [". log"]),
        ("(s) {\n a.test {\n  log\n }\n}\nimport s", ["a.test. log"]),
        ("a.test,\nb.test\n{\n import nested/one\n}", ["a.test. b.test. whoami"]),
    ],
)
def test_imports_are_replaced(text: str, blocks: list[str]) -> None:
    assert parsed(text) == blocks


@pytest.mark.parametrize("pattern", ["custom/*.none", "/missing/*.server", "names/*", "x?", "*/x"])
def test_a_pattern_without_matches_is_a_warning(pattern: str) -> None:
    log: list[str] = []
    line = f"import {pattern}\n"
    assert parsed(f"{line}. {{\n{line}hosts {{\n{line}}}\n}}\n{line}", log) == [". hosts"]
    assert log == [f"[WARNING] No files matching import glob pattern: {pattern}"] * 4


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (". {\n import gone\n}", f"{MAIN}:2 - .*: File to import not found: gone"),
        ("import custom", "Could not import /etc/coredns/custom: is a directory"),
        ("import cust*", "Could not import /etc/coredns/custom: is a directory"),
        ("import */*.server", "Glob pattern may only contain one wildcard"),
        ("import [ab].server", "Glob pattern may only contain one wildcard"),
        ("import [a", "syntax error in pattern"),
        ("import", "Wrong argument count"),
        ('import ""', "Import requires a non-empty filepath"),
        ("import names snippets", "Import takes only one argument"),
        ("import snippets\nimport snippets", "/etc/coredns/snippets:1 - .*: redeclaration"),
        (". {\n import cycle/a\n}", r"maximum file import depth \(1000\) exceeded"),
        (". {\n import cycle/*\n}", "maximum file import depth"),
        ("(a) {\n import a\n}\n. {\n import a\n}", "maximum snippet import depth"),
    ],
)
def test_errors(text: str, error: str) -> None:
    with pytest.raises(CorefileError, match=error):
        parsed(text)


def test_imported_lines_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(corefile, "MAX_IMPORTED_LINES", 100)
    with pytest.raises(CorefileError, match="imports exceed 100 lines"):
        parsed(". {\n import cycle/a\n}")


# The layout that k3s uses: node names in a file, and two directories of optional additions.
EXTENSIBLE = """\
.:53 {
    reload 2s
    hosts /etc/coredns/NodeHosts {
        reload 15s
        fallthrough
    }
    import /etc/coredns/custom/*.override
}
import /etc/coredns/custom/*.server
"""


async def addresses(pods: ImagePods, pod: ImagePod, name: str, port: int = 53) -> list[str]:
    reader, writer = await pods.client.open_connection(pod.ip, port)
    writer.write(dns.message.make_query(name, "A").to_wire(prepend_length=True))
    reply = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
    writer.close()
    return [str(record) for each in dns.message.from_wire(reply).answer for record in each]


def test_files_that_appear_change_or_vanish_later_are_applied() -> None:
    async def scenario(pods: ImagePods) -> None:
        pods.mounted[MAIN] = (EXTENSIBLE.encode(), 0.0)
        pods.mounted["/etc/coredns/NodeHosts"] = (b"10.0.0.1 one\n", 0.0)
        pod = pods.run("rancher/mirrored-coredns-coredns:1.12.1", "/coredns", "-conf", MAIN)
        files = pod._ctx.files
        await pods.until(lambda: "CoreDNS-1.12.1" in pod.log)
        assert await addresses(pods, pod, "one") == ["10.0.0.1"]

        files.write("/etc/coredns/NodeHosts", b"10.0.0.2 two\n")
        assert await addresses(pods, pod, "two") == []
        await asyncio.sleep(15)  # virtual time
        assert await addresses(pods, pod, "two") == ["10.0.0.2"]
        assert "Reloading" not in pod.log

        files.make_dir("/etc/coredns/custom")
        server = "/etc/coredns/custom/corp.server"
        files.write("/etc/coredns/custom/a.override", b"rewrite name alias two\n")
        files.write(server, b"corp:5353 {\n hosts {\n  10.0.0.3 db.corp\n }\n}\n")
        await pods.until(lambda: "Reloading complete" in pod.log)
        assert await addresses(pods, pod, "alias") == ["10.0.0.2"]
        assert await addresses(pods, pod, "db.corp", 5353) == ["10.0.0.3"]

        files.write(server, b"import gone\n")
        await pods.until(lambda: f"Corefile parse failed: {server}:1" in pod.log)
        files.write(server, b".:53 {\n}\n")
        await pods.until(lambda: "Restart failed: cannot serve dns://.:53" in pod.log)
        assert await addresses(pods, pod, "db.corp", 5353) == ["10.0.0.3"]

        files.write(server, b"")
        await pods.until(lambda: pod.log.count("Reloading complete") == 2)
        with pytest.raises(ConnectionRefusedError):
            await addresses(pods, pod, "db.corp", 5353)

    in_virtual_time(scenario)


def test_lameduck_keeps_serving_and_unused_settings_warn() -> None:
    corefile = (
        ".:53 {\n debug\n health {\n  lameduck 5s\n }\n ready\n prometheus\n"
        " cache {\n  serve_stale\n }\n hosts {\n  10.0.0.1 one\n }\n}\n"
    )

    async def scenario(pods: ImagePods) -> None:
        pods.mounted[MAIN] = (corefile.encode(), 0.0)
        pod = pods.run("coredns/coredns", "/coredns", "-conf", MAIN)
        await pods.until(lambda: "CoreDNS-" in pod.log)
        assert "plugin/debug: this plugin is not emulated" in pod.log
        assert "plugin/cache: serve_stale is not emulated" in pod.log
        pod._ctx.stop.set()
        await asyncio.sleep(4)  # virtual time
        assert await addresses(pods, pod, "one") == ["10.0.0.1"]
        assert (await pods.ask(pod, "/health", port=8080))[0].status == 200
        assert (await pods.ask(pod, "/ready", port=8181))[0].status == 503
        # By default the metrics are on the loopback address.
        with pytest.raises(ConnectionRefusedError):
            await pods.client.open_connection(pod.ip, 9153)
        assert await pod.ended() == 0

    in_virtual_time(scenario)
