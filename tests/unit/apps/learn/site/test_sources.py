"""The files that a site gets, and an export without Node.js."""

from __future__ import annotations

import gzip
import json
import re
import zipfile
from typing import TYPE_CHECKING

import pytest

import podwire.emulator
from podwire.agents import networks
from podwire.apps.learn.site import bundle, npm, sources
from podwire.cli.main import module_of
from podwire.cli.virtual_shell.commands import AVAILABLE

if TYPE_CHECKING:
    from pathlib import Path

IMPORT = re.compile(r"from (podwire[\w.]*) import (\([^)]*\)|.*)")
DEFERRED = re.compile(r'features.deferred\(\s*"(.*)"')
DNS_IMPORT = re.compile(r"^ *(?:import|from) (dns\.[\w.]+)", re.MULTILINE)
FOR_TYPES = re.compile(r"\nif TYPE_CHECKING:\n(?:(?: .*)?\n)*")
# Imports in functions and programs that only the host runs.
HOST_ONLY_IMPORTS = {
    ("agents.kubelet.daemon", "agents.kubelet.real_containers"),
    ("agents.kubelet.replaced_images", "agents.kubelet.volume_directories"),
    ("agents.node.control.handlers", "agents.node.control.programs.joined"),
    ("agents.node.daemon", "agents.node.terminal.packet_log"),
    ("agents.node.services", "agents.node.terminal.protocol_log"),
    ("agents.node.services", "emulator.host.linux.host_namespaces"),
    ("agents.routed.network", "agents.routed.node.real_node"),
    ("cli.faults.heal", "testing.attached.leftovers"),
    ("cli.logs", "cli.machines.logs"),
    ("cli.main", "cli.completion"),
    ("cli.main", "cli.completion.request"),
    ("emulator.userland.workloads.stored_images", "emulator.host.oci.pulling"),
}


def test_the_browser_imports_no_module_that_is_left_out() -> None:
    kept, left_out = {}, set()
    for name, path in sources._own_files().items():
        module = name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        if sources._UNUSED.search(name):
            left_out.add(module)
        elif name.endswith(".py"):
            kept[module] = FOR_TYPES.sub("", path.read_text("utf-8"))
    found = set()
    for module, source in kept.items():
        assert {f"podwire.{each}" for each in DEFERRED.findall(source)} <= kept.keys()
        for each in DNS_IMPORT.findall(source):
            assert not sources._UNUSED.search(f"{each.replace('.', '/')}.py"), module
        for package, names in IMPORT.findall(source):
            imported = {package, *(f"{package}.{each}" for each in re.findall(r"\w+", names))}
            for each in imported & left_out:
                found.add((module.removeprefix("podwire."), each.removeprefix("podwire.")))
    assert found == HOST_ONLY_IMPORTS
    assert {module_of(name) for name in AVAILABLE if name not in networks.VERBS} <= kept.keys()


@pytest.mark.slow
def test_only_pure_files_are_collected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("tcp.py", "tcp.cpython-313-x86_64-linux-gnu.so", "compiled.x.sha256", ".tcp.swp"):
        (tmp_path / name).touch()
    monkeypatch.setattr(podwire.emulator, "__path__", [str(tmp_path)])
    files, _ = sources.collect()
    assert [name for name in files if "/emulator/" in name] == ["podwire/emulator/tcp.py"]
    assert {"yarl/__init__.py", "podwire/agents/gossip/protocol.yaml"} <= files.keys()
    assert [name for name, data in files.items() if data.startswith(b"\x7fELF")] == []
    # A part of dnspython is left out.
    kept = {name.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for name in files}
    for name, data in files.items():
        if name.startswith("dns/"):
            assert set(DNS_IMPORT.findall(data.decode())) <= kept, name


def test_without_node_the_site_has_sources(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    package = tmp_path / "package"
    (package / "build").mkdir(parents=True)
    for name in "pyodide.mjs pyodide.asm.mjs pyodide.asm.wasm build/index.js LICENSE".split():  # noqa: SIM905
        (package / name).touch()
    (package / "dist/build").mkdir(parents=True)
    (package / bundle._SCRIPTS["jq-wasm.js"][1]).touch()
    # A module with an empty section of globals.
    (package / "dist/build/jq.wasm").write_bytes(b"\0asm\1\0\0\0\6\1\0")
    (package / "pyodide-lock.json").write_text("{}")
    zipfile.ZipFile(package / "python_stdlib.zip", "w").close()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(npm, "fetch", lambda _: package)
    monkeypatch.setattr(sources, "collect", lambda: ({"a.py": b"x = 1"}, {}))
    npm.cache_directory().mkdir(parents=True)
    reports: list[str] = []
    for _ in range(2):  # the slower archive is not cached
        bundle.write_runtime(tmp_path / "site", reports.append)
    assert ["not installed; the site works, but starts more slowly" in x for x in reports] == [1, 1]
    (archive,) = (tmp_path / "site/runtime").glob("*.bin")
    index, _, content = gzip.decompress(archive.read_bytes()).partition(b"\n")
    assert (json.loads(index)[0], content[:5]) == (["a.py", 5], b"x = 1")
