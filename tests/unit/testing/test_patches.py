"""The installer applies only listed patches, restores them, and warns if one may not work."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import socket
import sys
import time
import types
from typing import TYPE_CHECKING

import pytest

from podwire import PodwireWarning, UsageError
from podwire.emulator.base.cpython import tuning
from podwire.testing.patches.installer import PatchSet, assign
from podwire.testing.patches.table import TARGETS
from podwire.testing.serving.network.libraries import LIBRARIES
from podwire.testing.serving.threads import threads_in_pods
from podwire.testing.simulation.simulation import Simulation

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    Library = Callable[[str, str], None]


@pytest.fixture
def library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Library]:
    """Return a function that makes a stand-in for a library importable."""
    names = []

    def write(name: str, code: str) -> None:
        (tmp_path / f"{name}.py").write_text(code)
        monkeypatch.syspath_prepend(tmp_path)
        # Another test may have imported the real library, with its submodules.
        for module in [each for each in sys.modules if each.partition(".")[0] == name]:
            monkeypatch.delitem(sys.modules, module)
        names.append(name)

    yield write
    for name in names:
        sys.modules.pop(name, None)


def test_the_table_does_not_grow() -> None:
    # Lower the number when a patch is removed.
    assert len(TARGETS) == 262, "answer further differences from a process with Cluster.run()"


def test_an_unlisted_target_is_rejected() -> None:
    with pytest.raises(LookupError, match=r"'socket: getfqdn': list it in .*table\.py"):
        PatchSet({"socket: gethostname getfqdn": print})
    with pytest.raises(LookupError, match=r"table\.py"):
        assign("socket.socket: family", types.SimpleNamespace(family=1), 2)


def test_hooks_stay_until_the_last_block_exits() -> None:
    original = socket.gethostname
    patches = PatchSet({"socket: gethostname": lambda real: f"not {real()}"})
    with patches.installed():
        with patches.installed():
            assert socket.gethostname() == f"not {original()}"
        assert socket.gethostname() == f"not {original()}"
    assert socket.gethostname is original


def test_a_redirected_function_keeps_its_capabilities() -> None:
    hooks = {"os: stat": lambda real, *args, **options: real(*args, **options)}
    with PatchSet(hooks, redirect_builtins=True).installed():
        assert os.stat in os.supports_follow_symlinks  # shutil.copystat depends on it
    assert os.stat in os.supports_follow_symlinks


@pytest.mark.parametrize("is_imported_first", [True, False])
@pytest.mark.parametrize(
    ("name", "code", "target"),
    [
        ("psycopg2", "def _renamed(): ...", "psycopg2._connect"),
        ("psycopg2", "_connect = 1", "psycopg2._connect"),
        ("redis", "", "redis.connection.AbstractConnection.connect"),
    ],
)
def test_a_missing_target_is_rejected(
    library: Library, name: str, code: str, target: str, is_imported_first: bool
) -> None:
    library(name, code)
    if is_imported_first:
        importlib.import_module(name)
    expected = f"cannot patch {target}, .* The patch .*. Use a tested version: "
    with pytest.raises(UsageError, match=expected), LIBRARIES.installed():
        importlib.import_module(name)


def test_a_missing_attribute_of_an_object_is_rejected() -> None:
    with pytest.raises(UsageError, match=r"httpx\.AsyncHTTPTransport\._pool"):
        assign("httpx.AsyncHTTPTransport: _pool", types.SimpleNamespace(), None)


@pytest.mark.parametrize(
    ("version", "outcome"),
    [("3.5.0", contextlib.nullcontext()), ("4.0.0", pytest.raises(UsageError, match="query_dns"))],
)
def test_a_target_is_not_expected_before_its_first_version(
    library: Library, version: str, outcome: contextlib.AbstractContextManager[object]
) -> None:
    library("aiodns", f"__version__ = {version!r}\nclass DNSResolver: ...")
    with outcome, PatchSet({"aiodns.DNSResolver: query_dns": print}).installed():
        importlib.import_module("aiodns")


@pytest.mark.slow
def test_the_installed_libraries_have_their_targets() -> None:
    for name in ("aiohttp", "anyio", "grpc", "httpcore", "multiprocessing", "urllib3"):
        importlib.import_module(name)
    with LIBRARIES.installed(), threads_in_pods():
        assert hasattr(sys.modules["grpc._channel"].Channel.__init__, "__wrapped__")


def test_an_untested_python_causes_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tuning, "TESTED_VERSIONS", ((3, 0),))
    with pytest.warns(PodwireWarning, match=r"only with Python 3\.0"), Simulation(1) as simulation:
        simulation.run(asyncio.sleep(1))


def test_a_failed_installation_leaves_no_patch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("ssl.SSLObject")  # the clocks are patched before it
    with pytest.raises(UsageError, match=r"SSLObject\.do_handshake"):
        Simulation(1)
    assert type(time.monotonic) is type(len)  # while it is redirected, it has another class
