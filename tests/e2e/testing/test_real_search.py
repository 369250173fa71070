"""The search in real time, in separate pytest runs.

A cluster costs a second of CPU time, so the tests of fixtures, reports and cleanup replace
``podwire_cluster`` with a fixture that has none.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from typing import Any

import pytest

from podwire.emulator.host.watched_process import has_ended
from tests.support.builders import pod
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.harness import wait_for
from tests.support.inner_pytest import ASYNCIO, PODWIRE, environment, run_pytest
from tests.support.programs.image_archives import busybox_layer, image, save_docker
from tests.support.upstream import server_directory

pytestmark = pytest.mark.e2e
WAIT_S = 120

# ``note`` appends to a file that all runs share.  ``litter`` leaves what a killed server would.
HELPERS = """
    import asyncio, ctypes, json, mmap, os, pathlib, random, signal, tempfile, time
    import podwire, pytest

    HERE = pathlib.Path(__file__).parent

    def note(kind, value=None):
        with open(HERE / "notes", "a") as file:
            file.write(json.dumps([kind, value]) + "\\n")

    def count(kind):
        return (HERE / "notes").read_text().count(f'["{kind}"')

    def litter(tmp_path):
        folder = pathlib.Path(tempfile.mkdtemp())
        (folder / "data").touch()
        folder.chmod(0o500)
        reader, writer = os.pipe()
        if os.fork() == 0:
            os.setsid()
            if os.fork() == 0:
                signal.signal(signal.SIGTERM, signal.SIG_IGN)
                if os.getuid() == 0:
                    os.setuid(65534)
                segment = ctypes.CDLL(None).shmget(0, 4096, 0o1600)
                number, path = tempfile.mkstemp(dir="/dev/shm")
                os.ftruncate(number, 4096)
                memory = mmap.mmap(number, 4096)
                os.write(writer, json.dumps([os.getpid(), segment, path]).encode())
                while True:
                    time.sleep(100)
            os._exit(0)
        daemon, segment, path = json.loads(os.read(reader, 1000))
        paths = [path, str(folder), str(tmp_path)]
        note("litter", {"pids": [daemon, os.getpid()], "segment": segment, "paths": paths})

    @pytest.fixture(scope="module")
    def template():
        note("template")
        yield
        note("template removed")

    @pytest.fixture
    def data(template, tmp_path):
        assert not [*tmp_path.iterdir()]
        (tmp_path / "data").touch()
        note("data", str(tmp_path))
        yield
        note("data removed")
"""
NO_CLUSTER = """
    @pytest.fixture
    def podwire_cluster():
        pass
"""


def notes(folder: Path, kind: str) -> list[Any]:
    file = folder / "notes"
    lines = file.read_text().split("\n")[:-1] if file.exists() else []
    return [value for name, value in map(json.loads, lines) if name == kind]


def leftovers(folder: Path) -> list[object]:
    """Return what still exists of the runs' litter and clusters."""
    segments = [row.split()[1] for row in Path("/proc/sysvipc/shm").read_text().splitlines()]
    left: list[object] = [*folder.glob("home/*"), *folder.glob("home/.test-*")]
    for each in notes(folder, "litter"):
        left += [pid for pid in each["pids"] if not has_ended(pid)]
        left += [path for path in each["paths"] if os.path.exists(path)]
        left += [each["segment"]] if str(each["segment"]) in segments else []
    for each in notes(folder, "pids"):
        left += [pid for pid in each if not has_ended(pid)]
    return left


def test_each_run_has_its_own_fixtures_and_leaves_nothing(tmp_path: Path) -> None:
    tests = """
    @pytest.mark.podwire(explore=3, concurrency=3)
    @pytest.mark.asyncio(loop_scope="module")
    async def test_passes(podwire_cluster, data, tmp_path):
        note("random", random.random())
        litter(tmp_path)
        podwire.sometimes(False, "impossible")
        while 1 < count("litter") < 4:  # all three run concurrently
            await asyncio.sleep(0.01)

    def test_afterwards(template):
        assert count("template removed") == 0
    """
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + NO_CLUSTER + tests}, "-Werror")
    assert code == 0, out
    assert "3 runs with 0 faults passed" in out
    assert "never true: 'impossible'; up to 3 ran concurrently" in out
    assert len(notes(tmp_path, "template")) == len(notes(tmp_path, "template removed")) == 1
    assert len({*notes(tmp_path, "data")}) == len(notes(tmp_path, "data removed")) == 4
    # The first run with faults has the seed of the run without.
    assert len({*notes(tmp_path, "random")}) == 3
    assert leftovers(tmp_path) == []


def test_a_failure_shows_its_own_run_and_cancels_the_others(tmp_path: Path) -> None:
    tests = """
    FAILING = random.Random(0).random()

    @pytest.mark.podwire(explore=2, concurrency=2)
    def test_fails(podwire_cluster, data, tmp_path):
        if count("data") == 1:
            return
        if count("data") <= 3 and random.random() != FAILING:
            litter(tmp_path)
            time.sleep(1000)
        while not count("litter"):
            time.sleep(0.01)
        print("output of", "the run")
        answer = 41
        assert answer == 42
    """
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + NO_CLUSTER + tests})
    assert code == 1, out
    assert ">       assert answer == 42\nE       assert 41 == 42" in out
    assert out.count("output of the run") == 1
    assert "The test also fails without faults, in 4 of 4 runs" in out
    assert len(notes(tmp_path, "data")) == len(notes(tmp_path, "data removed"))
    assert leftovers(tmp_path) == []

    (command,) = re.findall(r"^pytest (.*)$", out, re.MULTILINE)
    code, out = run_pytest(tmp_path, {}, *shlex.split(command), "-s")
    assert code == 1, out
    assert re.search(r"still fails: AssertionError at test_it.py:\d+ in test_fails", out)
    assert "The recorded failure occurred in 5 of 5 replays" in out
    assert out.count("output of the run") == 1

    before = len(notes(tmp_path, "data"))
    code, out = run_pytest(tmp_path, {}, *shlex.split(command), "--podwire-keep")
    assert len(notes(tmp_path, "data")) == before + 1, out


def test_each_kind_of_result_is_reported(tmp_path: Path) -> None:
    tests = """
    pytestmark = pytest.mark.podwire(explore=1, concurrency=4)

    @pytest.mark.podwire(time_limit=2)
    async def test_never_ends(podwire_cluster, data, tmp_path):
        await asyncio.Event().wait()

    def test_skips(podwire_cluster):
        pytest.skip("no such server")

    def test_exits(podwire_cluster):
        os.write(2, b"last words")
        os._exit(7)

    @pytest.fixture
    def broken():
        yield
        raise KeyError("in a teardown")

    def test_teardown(podwire_cluster, broken):
        pass

    @pytest.mark.xfail(raises=KeyError, strict=True)
    def test_expected(podwire_cluster, broken):
        raise KeyError

    @pytest.mark.podwire(replay="old.yaml")
    def test_fixed(podwire_cluster):
        note("fixed")

    def test_no_cluster():
        pass

    def test_shared(podwire_cluster, podwire_shared):
        pass

    @pytest.mark.podwire(concurrency=0)
    def test_bad_concurrency(podwire_cluster):
        pass

    @pytest.mark.podwire(time="virtual")
    async def test_virtual():
        pass
    """
    files = {
        "test_it.py": HELPERS + NO_CLUSTER + tests,
        "old.yaml": "version: 2\nseed: 5\nfaults: []\n",
    }
    code, out = run_pytest(tmp_path, files, "-rs")
    assert code == 1, out
    assert "3 failed, 1 passed, 1 skipped, 1 xfailed, 4 errors" in out
    assert re.search(r"the test waits at \S+test_it.py:\d+ in test_never_ends", out)
    for text in (
        "the test did not end within 2 s",
        "The test fails without any fault. The failure recurred in 4 of 4 replays",
        "no such server",
        "ended abnormally: its process ended (exit status 7)\n\nIts stderr:\nlast words",
        "E       KeyError: 'in a teardown'",
        "old.yaml: its failure was not reproduced in 10 runs",
        "a rare failure may have been missed",
        'explore needs time="virtual" or the fixture podwire_cluster',
        "cannot be combined with the fixture podwire_shared",
        "concurrency: expected a positive integer, got 0",
        "concurrency applies only to real time",
    ):
        assert text in out
    assert len(notes(tmp_path, "fixed")) == 10 + 2
    assert len(notes(tmp_path, "data")) == len(notes(tmp_path, "data removed"))


def test_a_run_that_ignores_its_time_limit_is_killed(tmp_path: Path) -> None:
    tests = """
    from podwire.testing.search.realtime import reaper
    reaper.GRACE_S = 1

    @pytest.mark.podwire(explore=1, time_limit=2)
    def test_stuck(podwire_cluster, tmp_path):
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        litter(tmp_path)
        time.sleep(1000)
    """
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + NO_CLUSTER + tests})
    assert code == 1, out
    assert "did not end within 2 s, nor within 1 s of being interrupted" in out
    assert notes(tmp_path, "litter")
    assert leftovers(tmp_path) == []


def test_a_failure_while_processes_wait_for_a_cpu_is_repeated(tmp_path: Path) -> None:
    tests = """
    @pytest.mark.podwire(explore=1)
    def test_starves(podwire_cluster):
        note("run")
        if count("run") == 2:
            os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
            until = time.monotonic() + 1
            for _ in range(4):
                if os.fork() == 0:
                    while time.monotonic() < until:
                        pass
                    signal.pause()
            time.sleep(1)
            raise TimeoutError
    """
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + NO_CLUSTER + tests})
    assert code == 0, out
    assert "1 run failed while the host was overloaded, and passed when repeated (seed 0)" in out


@pytest.mark.thorough("SIGTERM")
@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM", "SIGKILL"])
def test_nothing_survives_the_end_of_pytest(name: str, tmp_path: Path) -> None:
    tests = """
    from podwire.testing.search.realtime.process_tree import all_processes, read_text

    @pytest.mark.podwire(explore=1, nodes=1, dns=False)
    async def test_waits(podwire_cluster, data, tmp_path):
        async with podwire_cluster.run(["sleep", "1000"], name="sleeper"):
            mark = f"TMPDIR={tempfile.gettempdir()}"
            note("pids", [p for p in all_processes() if mark in read_text(f"/proc/{p}/environ")])
            litter(tmp_path)
            await asyncio.Event().wait()
    """
    (tmp_path / "test_it.py").write_text(textwrap.dedent(HELPERS + tests))
    with subprocess.Popen(
        [sys.executable, "-m", "pytest", *PODWIRE, *ASYNCIO],
        cwd=tmp_path,
        env=environment(tmp_path),
        stdout=subprocess.DEVNULL,
        start_new_session=True,
        # A shell ignores this signal in background jobs.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as process:
        try:
            wait_for(
                "a run begins",
                lambda: notes(tmp_path, "litter") or process.poll() is not None,
                WAIT_S,
            )
            assert len(notes(tmp_path, "pids")[0]) >= 2
            assert leftovers(tmp_path)
        finally:
            os.killpg(process.pid, signal.Signals[name])
    if name != "SIGINT":  # after Ctrl-C, pytest itself waits for the cleanup
        wait_for("nothing is left", lambda: not leftovers(tmp_path), WAIT_S)
    assert leftovers(tmp_path) == []
    assert len(notes(tmp_path, "data removed")) == 1
    run_folder = Path(notes(tmp_path, "data")[0]).parents[1]
    assert run_folder.parent == Path(tempfile.gettempdir()).resolve()
    wait_for("the folder is removed", lambda: not run_folder.exists(), WAIT_S)


# A client repeats a request whose reply is lost, and the server counts it twice.
COUNTER = """
    SERVER = '''
    import socketserver, time
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                with open("orders", "ab") as file:
                    file.write(line)
                time.sleep(0.05)
                self.wfile.write(line)
    socketserver.ThreadingTCPServer(("0.0.0.0", 80), Handler).serve_forever()
    '''

    @pytest.mark.podwire(nodes=1, explore=30)
    async def test_orders(podwire_cluster, tmp_path):
        import itertools, sys
        connected = asyncio.Event()

        async def shop():
            writer = None
            for number in itertools.count():
                while True:
                    try:
                        async with asyncio.timeout(0.5):
                            if writer is None:
                                reader, writer = await asyncio.open_connection("store", 80)
                            writer.write(b"%d\\n" % number)
                            await reader.readuntil()
                            connected.set()
                            break
                    except (OSError, EOFError):
                        writer = None
                        await asyncio.sleep(0.05)

        command = [sys.executable, "-c", SERVER]
        async with (
            podwire_cluster.run(command, name="store", port=80, cwd=tmp_path),
            podwire_cluster.serve(shop, name="shop"),
        ):
            await connected.wait()
            async with podwire_cluster.chaos(targets=["shop", "store"], faults=["cut", "reset"]):
                await asyncio.sleep(2)
            await asyncio.sleep(0.7)
        orders = (tmp_path / "orders").read_text().split()
        assert len(orders) == len(set(orders)), "an order was repeated"
"""


@pytest.mark.timeout(600)
def test_a_replay_with_a_host_program_reports_the_timeline_of_a_failed_run(tmp_path: Path) -> None:
    resets = "".join(f"- {{at: {100 + 330 * each}ms, reset: shop}}\n" for each in range(5))
    tests = COUNTER.replace("explore=30", 'replay="resets.yaml", concurrency=2')
    files = {
        "test_it.py": HELPERS + tests,
        "conftest.py": """
            from podwire.testing.search.realtime import rates
            rates.REPLAYS = 2
        """,
        "resets.yaml": f"version: 4\nseed: 1\nfaults:\n{resets}",
    }
    code, out = run_pytest(tmp_path, files)
    assert code == 1, out
    assert "E       AssertionError: an order was repeated" in out
    assert re.search(r"The recorded failure occurred in [12] of [24] replays", out)
    assert "reset" in out.partition("recent events and fault timeline")[2]
    assert leftovers(tmp_path) == []


@pytest.mark.thorough(
    repeats="tests/e2e/testing/test_fault_search.py::"
    "test_a_search_reports_each_kind_of_result_and_its_failure_replays"
)
@pytest.mark.timeout(900)
def test_a_search_finds_a_bug_and_its_file_replays(tmp_path: Path) -> None:
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + COUNTER})
    assert code == 1, out
    assert "E       AssertionError: an order was repeated" in out
    assert re.search(r"This schedule failed in [1-9] of \d+ replays", out)
    assert "Without faults, the test passed" in out
    assert len(re.findall(r"^- \{at", out, re.MULTILINE)) <= 2
    assert leftovers(tmp_path) == []

    (command,) = re.findall(r"^pytest (.*)$", out, re.MULTILINE)
    fixed = COUNTER.replace("len(orders) == len(set(orders))", "orders")
    code, out = run_pytest(tmp_path, {"test_it.py": HELPERS + fixed}, *shlex.split(command))
    assert code == 0, out
    assert "was not reproduced in 10 runs" in out


@pytest.mark.thorough("real")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("control_plane", ["built-in", "real"])
def test_a_search_with_a_real_image(control_plane: str, tmp_path: Path) -> None:
    skip_without_namespaces()
    options = [f"--podwire-kubernetes={server_directory()}"] if control_plane == "real" else []
    made = image((busybox_layer(),), {"Cmd": ["sleep", "1000"]})
    archive = save_docker(tmp_path / "image.tar", "sleeper:1", made)
    subprocess.run(
        [sys.executable, "-m", "podwire", "images", "load", str(archive)],
        env=os.environ | {"PODWIRE_HOME": str(tmp_path / "home")},
        check=True,
    )
    tests = """
    from podwire.testing.search.realtime.process_tree import all_processes, read_text

    @pytest.mark.podwire("cluster.yaml", explore=1)
    async def test_restarts(podwire_cluster):
        await podwire_cluster.apply("pod.yaml")
        await podwire_cluster.wait("pod/sleeper", timeout=120)
        async with podwire_cluster.chaos(targets="sleeper", faults="hang"):
            await asyncio.sleep(2)
        note("pids", [p for p in all_processes() if read_text(f"/proc/{p}/cmdline") == COMMAND])
    """
    seconds = 10**6 + os.getpid()
    sleeper = pod("sleeper", image="sleeper:1", command=["sleep", str(seconds)])
    files = {
        "test_it.py": HELPERS + tests.replace("COMMAND", repr(f"sleep\0{seconds}\0")),
        "cluster.yaml": "nodes: 1\ndns: false\nimages: {source: local}\n",
        "pod.yaml": json.dumps(sleeper),
    }
    code, out = run_pytest(tmp_path, files, *options)
    assert code == 0, out
    assert re.search(r"1 run with [1-9]\d* faults? passed", out)
    assert all(notes(tmp_path, "pids"))
    assert [each for each in leftovers(tmp_path) if each != tmp_path / "home/.images"] == []
