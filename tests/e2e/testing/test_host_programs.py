"""``Cluster.run``: host programs as workloads, and under faults."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from asyncio.subprocess import DEVNULL, PIPE
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster, PodwireError, Replica, SyncCluster, UsageError, current_pod
from podwire.testing.instances.verdict import STABLE_S
from podwire.testing.serving.host_programs import until_exit
from tests.support.cluster.joined_programs import skip_without_namespaces
from tests.support.guide_sections import run_async_listing

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e
QUIET: dict[str, Any] = {"stdout": DEVNULL, "stderr": DEVNULL}
# The writer is a detached grandchild.  A signal that can be handled leaves a mark.
WRITER = """
trap 'echo signal >> $0; exit' HUP TERM
(setsid sh -c 'echo $$ > $0.pid; while :; do echo >> $0; sleep 0.01; done' $0 &)
echo run $$; while :; do sleep 0.05; done
"""
# Nearly always in vfork(), where a process cannot stop until its child has called exec().
SPAWNER = """
import os, sys
open(sys.argv[1] + ".pid", "w").write(str(os.getpid()))
slow = [(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)] * 5000
while True:
    os.waitpid(os.posix_spawn("/bin/true", ["true"], {}, file_actions=slow), 0)
"""
OPERATOR = """
import json, os, ssl, sys, urllib.request as http
account = "/var/run/secrets/kubernetes.io/serviceaccount/"
url = "https://{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}/api".format(**os.environ)
request = http.Request(url, headers={"Authorization": "Bearer " + open(account + "token").read()})
trust = ssl.create_default_context(cafile=account + "ca.crt")
seen = [json.load(http.urlopen(request, context=trust))["kind"], open(account + "namespace").read()]
print(json.dumps([*seen, os.getenv("KUBECONFIG"), os.listdir(os.path.expanduser("~/.kube"))]))
sys.exit(3)
"""


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    skip_without_namespaces()
    cluster = Cluster(nodes=2).start()
    yield cluster
    cluster.stop()


def state_of(file: Path) -> str:
    """The state of the writer's process: T if it is stopped, "" if it is dead."""
    try:
        pid = int(Path(f"{file}.pid").read_text())
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError, ValueError:
        return ""
    return state.strip("ZX")


async def test_a_client_has_the_in_cluster_configuration(
    running: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".kube/cache").mkdir(parents=True)
    (tmp_path / ".kube/config").touch()
    monkeypatch.setenv("KUBECONFIG", "/of/the/host")
    env = {**os.environ, "HOME": str(tmp_path)}
    argv = [sys.executable, "-c", OPERATOR]
    async with running.run(argv, name="once", stdout=PIPE, env=env) as process:
        output, _ = await process.communicate()
        assert process.returncode == 3
        assert json.loads(output) == ["APIVersions", "default", None, ["cache"]]
        assert await running.logs("once") == output.decode()
        await running.wait("pod/once", "condition=Ready=False")
        with pytest.raises(PodwireError, match=r"it has failed.*3"):
            await running.wait("pod/once")
        await running.wait("service/once", "delete")
    assert (tmp_path / ".kube/config").exists()


async def test_the_kubectl_of_the_guide_lists_its_own_pod(
    running: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    printed: list[str] = []
    await run_async_listing("real-programs", "podwire run", cluster=running, print=printed.append)
    assert "\nlister " in printed[0]


def test_the_synchronous_process_blocks(running: Cluster) -> None:
    with SyncCluster(cluster=running) as cluster:
        with cluster.run(["sh", "-c", "read a; echo $a"], name="echo", stdin=PIPE) as process:
            process.communicate(b"hello\n")
            assert process.wait(60) == 0
            cluster.wait("pod/echo", "jsonpath={.status.phase}=Succeeded")
            assert cluster.logs("echo") == "hello\n"
        with pytest.raises(UsageError, match="not found"), cluster.run(["no-such"], name="echo"):
            pass


async def test_peers_reach_a_program_before_it_is_ready(running: Cluster) -> None:
    """The first member serves clients only after the second has called its peer port."""
    first = "s.create_server(('', 81)).accept(); clients = s.create_server(('', 80)); input()"
    second = "while s.socket().connect_ex(('first', 81)): time.sleep(0.05)"

    async def call() -> int:
        await running.wait("pod/first", "jsonpath={.status.phase}=Running")
        await running.wait("service/first", "served")
        argv = [sys.executable, "-c", f"import socket as s, time\n{second}"]
        async with running.run(argv, name="second") as process:
            return await process.wait()

    calling = asyncio.create_task(call())
    argv = [sys.executable, "-c", f"import socket as s; {first}"]
    async with running.run(argv, name="first", port=80, ports=[81], stdin=PIPE):
        assert await calling == 0
        assert (await running.trace("node-0", "first:80")).delivered


async def test_a_hang_stops_a_program_that_is_starting_another(
    running: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "spawner"
    async with running.run([sys.executable, "-c", SPAWNER, str(file)], name="spawner", **QUIET):
        await running.until(lambda: state_of(file), timeout=60)
        for _ in range(15):
            async with running.hang("pod/spawner"):
                assert state_of(file) == "T"


async def test_faults_stop_all_processes_and_the_program_returns(
    running: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "written"
    argv = ["sh", "-c", WRITER, str(file)]
    async with running.run(argv, name="db", node="node-1", **QUIET) as process:
        await running.until(lambda: state_of(file), timeout=60)
        for target in ("pod/db", "node-1"):
            async with running.hang(target):
                assert state_of(file) == "T"
            assert state_of(file) not in ("T", "")
        async with running.hang("db"):
            async with running.hang("node-1"):
                pass
            assert state_of(file) == "T"
        assert state_of(file) not in ("T", "")
        faults = [running.crash("pod/db"), running.poweroff("node-1"), running.crash("node-1")]
        for count, fault in enumerate(faults, 1):
            await running.until(lambda: running.logs("db"), timeout=60)
            before = await running.logs("db")
            async with fault:
                assert not state_of(file)
                if count == 1:
                    await running.wait("pod/db", "condition=Ready=False")
            restarts = f"jsonpath={{.status.containerStatuses[0].restartCount}}={count}"
            await running.wait("pod/db", restarts)
            await running.wait("pod/db")
            await running.until(lambda: state_of(file), timeout=60)
            assert await running.logs("db", previous=True) == before
        assert process.returncode is None
        assert "signal" not in file.read_text()
    assert not state_of(file)


async def test_leaving_the_context_during_a_hang_stops_the_program(
    running: Cluster, tmp_path: Path
) -> None:
    file = tmp_path / "written"
    program = running.run(["sh", "-c", WRITER, str(file)], name="left", node="node-1", **QUIET)
    await program.__aenter__()
    await running.until(lambda: state_of(file), timeout=60)
    async with running.hang("node-1"):
        await program.__aexit__(None, None, None)
        assert not state_of(file)


async def podwire(cluster: Cluster, verb: str, *words: str) -> asyncio.subprocess.Process:
    argv = [sys.executable, "-m", "podwire", verb, "--name", cluster.name, *words]
    return await asyncio.create_subprocess_exec(*argv, stdin=PIPE, stdout=PIPE, stderr=PIPE)


async def test_a_killed_program_fails_its_pod(running: Cluster) -> None:
    async with running.run(["sleep", "999"], name="killed") as process:
        command = await podwire(running, "exec", "pod/killed", "--", "hostname")
        assert b"podwire join" in (await command.communicate())[1]
        process.kill()
        await running.wait("pod/killed", "jsonpath={.status.phase}=Failed")


async def test_a_pod_with_the_host_network_has_input_and_faults(
    running: Cluster, tmp_path: Path
) -> None:
    container = {"name": "main", "image": "busybox", "command": ["sleep", "999"]}
    spec = {"containers": [container], "hostNetwork": True, "nodeName": "node-0"}
    await running.apply(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shared"}, "spec": spec}
    )
    await running.wait("pod/shared")
    command = await podwire(running, "exec", "-i", "-n", "default", "shared", "--", "cat")
    assert await command.communicate(b"input\n") == (b"input\n", b"")
    inside, beside = tmp_path / "inside", tmp_path / "beside"
    joined = [
        await podwire(running, "join", place, "--", "sh", "-c", WRITER, str(file))
        for place, file in (("shared", inside), ("node-0", beside))
    ]
    await running.until(lambda: state_of(inside) and state_of(beside), timeout=60)
    async with running.hang("shared"):
        assert state_of(inside) == "T" != state_of(beside)
    assert state_of(inside) not in ("T", "")
    async with running.crash("shared"):
        assert not state_of(inside)
        assert await joined[0].wait() == 137
    assert state_of(beside)
    os.kill(int(await asyncio.to_thread(Path(f"{beside}.pid").read_text)), signal.SIGKILL)
    joined[1].terminate()
    await asyncio.gather(*(each.communicate() for each in joined))


WAITING_SERVER = """
import socket
server = socket.create_server(("", 80))
while True:
    with server.accept()[0] as peer:
        try:
            if peer.recv(1):
                peer.send(b"1")
                peer.recv(1)
        except ConnectionResetError:
            print("reset", flush=True)
"""
WAITING_CLIENT = """
import socket
while True:
    with socket.create_connection(("waiter", 80)) as peer:
        try:
            peer.send(b"1")
            print("connected", peer.recv(1), flush=True)
            peer.recv(1)
        except ConnectionResetError:
            print("reset", flush=True)
"""


async def test_idle_connections_between_programs_are_reset(running: Cluster) -> None:
    async def has(pod: str, word: str, count: int) -> bool:
        return (await running.logs(pod)).count(word) >= count

    async with (
        running.run([sys.executable, "-c", WAITING_SERVER], name="waiter", port=80, **QUIET),
        running.run([sys.executable, "-c", WAITING_CLIENT], name="caller", **QUIET),
    ):
        await running.until(lambda: has("caller", "connected", 1), timeout=60)
        assert await running.reset("caller", "service/waiter") == 1
        await running.until(lambda: has("caller", "reset", 1), timeout=60)
        await running.until(lambda: has("waiter", "reset", 1), timeout=60)
        await running.until(lambda: has("caller", "connected", 2), timeout=60)


ECHO_SERVER = """
import socketserver
class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(1):
            print("got", data.decode(), flush=True)
            self.request.send(data)
socketserver.ThreadingTCPServer(("", 80), Echo).serve_forever()
"""
# Its second connection has the port of the first.
IMPATIENT_CLIENT = """
import os, socket, sys, time
for word in (b"a", b"c"):
    with socket.create_connection(("echo", 80), source_address=("", 5000)) as peer:
        peer.send(word)
        print("echoed", peer.recv(1).decode(), flush=True)
        while word == b"c" or not os.path.exists(sys.argv[1]):
            time.sleep(0.01)
        peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 300)
        peer.send(b"b")
        try:
            peer.recv(1)
        except TimeoutError:
            print("timed out", flush=True)
"""


async def test_programs_do_not_notice_a_silent_reset(running: Cluster, tmp_path: Path) -> None:
    async def has(word: str) -> bool:
        return word in await running.logs("impatient")

    client = [sys.executable, "-c", IMPATIENT_CLIENT, str(tmp_path / "send")]
    async with (
        running.run([sys.executable, "-c", ECHO_SERVER], name="echo", port=80, **QUIET),
        running.run(client, name="impatient", **QUIET),
    ):
        await running.until(lambda: has("echoed a"), timeout=60)
        assert await running.reset("impatient", "service/echo", silent=True) == 1
        assert await running.reset("impatient", "service/echo", silent=True, may_miss=True) == 0
        (tmp_path / "send").touch()
        await running.until(lambda: has("echoed c"), timeout=60)
        assert await running.logs("impatient") == "echoed a\ntimed out\nechoed c\n"
        assert "got b" not in await running.logs("echo")


async def test_a_host_program_runs_as_a_pod(running: Cluster, tmp_path: Path) -> None:
    (tmp_path / "hello").write_text("from a file")
    server = [sys.executable, "-m", "http.server", "8080"]
    options = {"cwd": tmp_path, "stdout": DEVNULL, "stderr": DEVNULL}
    async with (
        running.run(server, name="files", port=8080, node="node-1", **options) as process,
        running.session(pod="client", node="node-0") as http,
        http.get("http://files:8080/hello") as answer,
    ):
        assert await answer.text() == "from a file"
    assert process.returncode is not None
    with pytest.raises(PodwireError, match="exited with code 3 before it listened on port 80"):
        async with running.run(["sh", "-c", "exit 3"], name="files", port=80):
            pass
    with pytest.raises(PodwireError, match="not found"):
        await running.get("pod/files")


def test_replicas_have_names_directories_and_a_readiness_check(running: Cluster) -> None:
    seen: dict[str | None, Path] = {}

    def command(replica: Replica) -> list[str]:
        script = 'trap "exit 1" TERM; getent hosts "$1" > "$0/peer"; while sleep 0.2; do :; done'
        return ["sh", "-c", script, str(replica.directory), replica.names[1 - replica.index]]

    async def knows_its_peer(replica: Replica) -> bool:
        seen[current_pod()] = replica.directory
        return f"pair-{1 - replica.index}." in (replica.directory / "peer").read_text()

    with SyncCluster(cluster=running) as cluster:
        with cluster.run(command, name="pair", replicas=2, ready=knows_its_peer) as processes:
            assert [*processes] == sorted(seen) == ["pair-0", "pair-1"]
            assert len({cluster.get(f"pod/{name}")["spec"]["nodeName"] for name in seen}) == 2
            assert cluster.call(asyncio.sleep, 0, "result", pod="pair-0") == "result"
            with cluster.chaos(targets="pair-0", faults="cut"):
                seen.clear()
                processes["pair-1"].terminate()  # not a failure
                assert processes["pair-1"].wait(60) == 1
            assert [*seen] == ["pair-0"]
        assert not seen["pair-0"].exists()
        with pytest.raises(UsageError, match="at least 1"), cluster.run([], name="a", replicas=0):
            pass


@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_rejected_call_of_ready_is_not_retried(running: Cluster, is_caught: bool) -> None:
    calls = []

    async def ready(replica: Replica) -> bool:
        calls.append(replica)
        with contextlib.suppress(*([UsageError] if is_caught else [])):
            await asyncio.create_subprocess_exec("true")
        return False

    name = f"checked-{int(is_caught)}"
    with pytest.raises(UsageError, match=r"(?s)use a Python client.*ready= function") as caught:
        async with running.run(["sleep", "999"], name=name, ready=ready):
            pass
    assert len(calls) == 1
    text = "\n".join([str(caught.value), *caught.value.__notes__])
    assert "allow_programs" not in text
    assert "may_fail" not in text


async def test_reading_the_pod_does_not_excuse_an_exit(running: Cluster) -> None:
    async def has_failed() -> bool:
        return bool((await running.get("pod/polled"))["status"]["phase"] == "Failed")

    with pytest.raises(AssertionError, match="polled exited with code 3"):
        async with running.run(["sh", "-c", "exit 3"], name="polled"):
            await running.until(has_failed)
    async with running.run(["sh", "-c", "exit 3"], name="awaited"):
        await running.wait("pod/awaited", "jsonpath={.status.phase}=Failed")


@pytest.mark.parametrize("restart", [False, True])
async def test_a_program_that_fails_after_a_crash_must_recover(
    running: Cluster, tmp_path: Path, restart: bool
) -> None:
    """The start that finds the stale lock removes it, so a further start succeeds."""
    lock = tmp_path / "lock"
    script = 'if rm "$0"; then echo stale lock; exit 3; fi; echo $$ > "$0"; exec sleep 999'
    first_pid = ""

    async def has_locked(_: Replica) -> bool:
        return lock.read_text() not in ("", first_pid)

    argv, name = ["sh", "-c", script, str(lock)], f"store-{int(restart)}"
    failure = pytest.raises(AssertionError, match=rf"(?s){name} exited with code 3.*stale lock")
    with contextlib.nullcontext() if restart else failure:
        async with running.run(argv, name=name, ready=has_locked, restart=restart):
            first_pid = lock.read_text()
            async with running.crash(name):
                pass
            await running.until(lambda: not lock.exists() or lock.read_text() != first_pid)
            if not restart:
                await running.until(lambda: running._host_programs[0].process.returncode)


async def test_only_the_exits_that_the_test_knows_of_are_excused(running: Cluster) -> None:
    argv = ["sh", "-c", 'read code; echo "no quorum"; exit "$code"']

    async def end_all() -> None:
        async with running.run(argv, name="once", replicas=5, stdin=PIPE, may_fail=4) as processes:
            for name, process in processes.items():
                assert process.stdin
                process.stdin.write(b"4\n" if name == "once-3" else b"3\n")
            await processes["once-0"].wait()
            await until_exit(processes["once-1"])
            await running.wait("pod/once-2", "jsonpath={.status.phase}=Failed")
            for program in running._host_programs:
                await until_exit(program.process)

    with pytest.raises(AssertionError, match=r"(?s)once-4 exited with code 3.*no quorum") as caught:
        await end_all()
    assert "failed too" not in "".join(caught.value.__notes__)


def test_a_restart_excuses_only_the_exits_of_a_start(running: Cluster, tmp_path: Path) -> None:
    script = 'if mkdir "$0/first"; then exit 2; fi; touch "$0/ready"; read line; exit 3'

    async def is_ready(_: Replica) -> bool:
        return (tmp_path / "ready").exists()

    argv = ["sh", "-c", script, str(tmp_path)]
    with SyncCluster(cluster=running) as cluster:
        block = cluster.run(argv, name="flaky", ready=is_ready, restart=True, stdin=PIPE)
        with pytest.raises(AssertionError, match=r"flaky exited with code 3\n"), block as process:  # noqa: PT012
            time.sleep(STABLE_S)  # it has now recovered from its first exit
            (tmp_path / "ready").unlink()
            process.stdin.write(b"\n")
            cluster.until((tmp_path / "ready").exists)
