"""What the first cluster of an installation caches for later ones."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import podwire
from podwire.emulator.base.cpython.code_layout import FEW_NODES
from podwire.emulator.base.files.cache_files import MAX_BYTECODE, keep_bytecode
from tests.support.harness import Podwire, wait_for

POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeName: node-0, containers: [{name: nginx, image: nginx}]}
"""


# Python runs it at its start.  Modules that a node imports are in no other's memory.
WATCH_IMPORTS = """
import os
import sys
from pathlib import Path


class Watch:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if Path("/proc/self/comm").read_text().startswith("podwire node"):
            with open(os.environ["IMPORTS_OF_NODES"], "a") as file:
                print(name, file=file)


sys.meta_path.insert(0, Watch)
"""


def private_kib(pid: int) -> int:
    """What a process shares with no other."""
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("Private_"))


def node_with_a_pod(podwire: Podwire, nodes: int = 1) -> int:
    """KiB that a node with a pod has for itself; the cluster is down afterwards."""
    podwire.podwire("up", "--nodes", str(nodes), "--detach")
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        podwire.kubectl("create", "-f", "-", stdin=POD)
        wait_for("a running pod", lambda: podwire.get("pod", "web")["status"]["phase"] == "Running")
        return private_kib(podwire.status()["nodes"][0]["pid"])
    finally:
        podwire.podwire("down")


def test_nodes_of_later_clusters_take_less_memory_and_import_nothing(home: Path) -> None:
    podwire = Podwire(home, f"t{os.getpid()}")
    (home / "sitecustomize.py").write_text(WATCH_IMPORTS)
    imports = home / "imports"
    podwire.env["IMPORTS_OF_NODES"] = str(imports)
    podwire.env["PYTHONPATH"] = f"{home}:{podwire.env.get('PYTHONPATH', '')}"
    cache = home / "cache"
    podwire.env["XDG_CACHE_HOME"] = str(cache)
    first = node_with_a_pod(podwire, FEW_NODES + 1)
    (file,) = (cache / "podwire").glob("order-*")
    written = file.stat()
    # A MiB of the two it is, so that a page more or less somewhere does not count.
    imports.write_text("")
    assert node_with_a_pod(podwire, FEW_NODES + 1) < first - 1024
    assert imports.read_text() == ""
    assert file.stat().st_mtime_ns == written.st_mtime_ns


def test_an_idle_node_imports_nothing_to_return_its_memory() -> None:
    """A node does that every 10 s at most, so the test above sees it only on a slow host."""
    code = """
        import sys
        from podwire.emulator.base.cpython.memory import trim
        from podwire.cluster.components.preload import share_code
        from podwire.cluster.spec.cluster_file import load_spec

        share_code(load_spec("").network)
        shared = set(sys.modules)
        trim()
        assert set(sys.modules) == shared, set(sys.modules) - shared
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_a_node_with_a_pod_takes_less_than_8_mb(home: Path, tmp_path: Path) -> None:
    podwire = Podwire(home, f"t{os.getpid()}")
    podwire.env["XDG_CACHE_HOME"] = str(tmp_path)
    podwire.env["PYTHONPATH"] = f"{tmp_path}:{podwire.env.get('PYTHONPATH', '')}"  # a new process
    node_with_a_pod(podwire)
    assert node_with_a_pod(podwire, FEW_NODES + 1) * 1024 < 8_000_000


def test_a_cluster_runs_a_pod_with_the_tuning_off(home: Path, tmp_path: Path) -> None:
    """The tests above run the same cluster with the tuning on."""
    podwire = Podwire(home, f"t{os.getpid()}")
    podwire.env |= {"XDG_CACHE_HOME": str(tmp_path), "PODWIRE_CPYTHON_TUNING": "off"}
    podwire.env["PYTHONPATH"] = f"{tmp_path}:{podwire.env.get('PYTHONPATH', '')}"  # a new process
    assert node_with_a_pod(podwire, FEW_NODES + 1) * 1024 > 10_000_000
    assert not list(tmp_path.glob("podwire/order-*"))


@pytest.mark.parametrize("cache", ["/dev/null", "relative"])
def test_a_cluster_starts_and_stops_without_a_cache_directory(home: Path, cache: str) -> None:
    podwire = Podwire(home, f"t{os.getpid()}")
    podwire.env["XDG_CACHE_HOME"] = cache
    podwire.podwire("up", "--nodes", "1", "--detach")
    log = home / podwire.name / "logs" / "node-0.log"
    with log.open() as lines:
        podwire.podwire("down")
        assert "crashed" not in lines.read()
    assert not Path(cache, "podwire").exists()


def test_bytecode_is_cached_even_if_python_writes_none(tmp_path: Path) -> None:
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPYCACHEPREFIX"}
    env |= {"PYTHONDONTWRITEBYTECODE": "1", "XDG_CACHE_HOME": str(tmp_path)}
    # A copy without bytecode: the tests have made some for the tree itself.
    copy = tmp_path / "copy"
    shutil.copytree(
        Path(podwire.__path__[0]), copy / "podwire", ignore=shutil.ignore_patterns("__pycache__")
    )
    env["PYTHONPATH"] = str(copy)

    def compiled() -> dict[Path, int]:
        argv = [sys.executable, "-m", "podwire", "version"]
        subprocess.run(argv, env=env, cwd=tmp_path, check=True)
        assert not list(copy.rglob("*.pyc"))
        return {file: file.stat().st_mtime_ns for file in tmp_path.glob("podwire/**/*.pyc")}

    first = compiled()
    assert [file for file in first if file.match("cli/main.*.pyc")]
    assert compiled() == first


def test_bytecode_of_removed_installations_does_not_accumulate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(sys, "pycache_prefix", None)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for number in range(MAX_BYTECODE + 2):
        old = tmp_path / "podwire" / f"bytecode-{number}"
        old.mkdir(parents=True)
        (old / "module.pyc").touch()
        os.utime(old, (number, number))
    keep_bytecode()
    assert len(list((tmp_path / "podwire").iterdir())) == MAX_BYTECODE
    assert Path(sys.pycache_prefix or "").is_dir()
    assert not sys.dont_write_bytecode
