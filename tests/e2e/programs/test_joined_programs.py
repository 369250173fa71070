"""Host programs in the network of pods and nodes: curl, Python's web server, shells."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import pod, service
from tests.support.cluster.joined_programs import UserPodwire, skip_without_namespaces, users
from tests.support.documented_commands import matches, read_section
from tests.support.harness import RESPONSE_TIMEOUT_S, wait_for

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

pytestmark = pytest.mark.e2e

PAUSE = "registry.k8s.io/pause:3.10"
PORT = 8000
# Root's cluster has Calico, for its policies; the ordinary user's has flannel.
NETWORKS = {None: "calico", 65534: "flannel"}
DENY_ALL = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed}
spec: {podSelector: {matchLabels: {app: api}}, policyTypes: [Ingress]}
"""
GET = ("curl", "-sS", f"-m{RESPONSE_TIMEOUT_S}", "-o", "/dev/null", "-w", "%{http_code}")
# A cut path drops packets silently.
TRY = ("curl", "-s", "--connect-timeout", "1", "-o", "/dev/null")


def server(cluster: UserPodwire) -> list[str]:
    """The command line of a web server."""
    return [cluster.python, "-u", "-m", "http.server", str(PORT)]


def objects() -> list[dict[str, object]]:
    """nginx, and pods that do nothing; two have Services."""
    images = {"web": "nginx", "client": PAUSE, "api": PAUSE, "other": PAUSE}
    pods = [pod(name, image=image) for name, image in images.items()]
    return [*pods, service("web"), service("api", target_port=PORT)]


@pytest.fixture(
    scope="module",
    # The tests of real images also show that an ordinary user can join.
    params=[None, *users()[1:]],
    ids=lambda user: "own" if user is None else "nobody",
)
def cluster(request: pytest.FixtureRequest, home: Path) -> Iterator[UserPodwire]:
    """A cluster with pods that do nothing, and nginx."""
    skip_without_namespaces()
    for program in ("curl", "kubectl"):
        if (
            shutil.which(program, path=f"{Path(sys.executable).parent}:{os.environ['PATH']}")
            is None
        ):
            pytest.skip(f"{program} is not installed")
    user = request.param
    folder = home / f"of-{user}"
    folder.mkdir()
    if user is not None:
        home.chmod(0o755)
        os.chown(folder, user, user)
    podwire = UserPodwire(folder, f"j{os.getpid()}-{user or 0}", user)
    without = () if podwire.dns else ("--no-dns",)
    network = NETWORKS[user]
    podwire.podwire(
        "up", "--nodes", "2", "--detach", "--with-parent", "--network", network, *without
    )
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        manifest = {"apiVersion": "v1", "kind": "List", "items": objects()}
        podwire.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
        podwire.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s")
        if podwire.dns:
            names = ("getent", "hosts", "web")
            wait_for("DNS", lambda: podwire.join("client", *names, check=False).out)
        yield podwire
    finally:
        podwire.podwire("down")
    # Neither runners nor programs, and with them no namespace or mount.
    wait_for("the end of all processes", lambda: not processes_in(folder))
    assert not (folder / podwire.name).exists()


def processes_in(home: Path) -> list[str]:
    """The processes that were started with this PODWIRE_HOME."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if f"PODWIRE_HOME={home}".encode() in (process / "environ").read_bytes().split(b"\0"):
                found.append(process.name)
        except OSError:
            continue
    return found


# One user is enough for what does not depend on rights.
one_user = pytest.mark.parametrize("cluster", [None], ids=["own"], indirect=True)


def address(cluster: UserPodwire, kind: str, name: str) -> str:
    found = cluster.get(kind, name)
    return str(found["status"]["podIP"] if kind == "pod" else found["spec"]["clusterIP"])


def url(cluster: UserPodwire, service: str) -> str:
    """Its name, or its address where names are not served."""
    return f"http://{service if cluster.dns else address(cluster, 'service', service)}"


def is_served(cluster: UserPodwire, client: str = "client") -> bool:
    return cluster.join(client, *GET, url(cluster, "api"), check=False).out == "200"


def until_served(cluster: UserPodwire, client: str, page: str) -> None:
    """Wait for a Service, whose rules and name follow the readiness of its pod."""
    get = (*GET, "--connect-timeout", "5", page)
    wait_for(page, lambda: cluster.join(client, *get, check=False).out == "200")


def is_silent(cluster: UserPodwire) -> bool:
    """True if the client's connection to the server times out (exit code 28 of curl)."""
    return cluster.join("client", *TRY, "http://api", check=False).code == 28


def documented(cluster: UserPodwire, heading: str) -> tuple[list[str], str]:
    """Return a command of docs/real-programs.md for this cluster, and the output that it shows."""
    (step,) = read_section("real-programs", heading).steps
    (command,) = step.commands
    return ["env", f"PODWIRE_CLUSTER={cluster.name}", *shlex.split(command)], step.output or ""


def test_a_program_has_the_network_of_the_pod(cluster: UserPodwire) -> None:
    until_served(cluster, "client", url(cluster, "web"))
    if cluster.dns:
        command, shown = documented(cluster, "podwire join")
        assert matches(shown, cluster.run(command).out)
    said = cluster.join(
        "client", "sh", "-c", "hostname; id -u; pwd; cat /etc/hosts; exit 7", check=False
    )
    assert said.code == 7
    name, user, folder, *hosts = said.out.splitlines()
    assert (name, int(user), folder) == ("client", cluster.user or os.getuid(), cluster.folder)
    assert f"{address(cluster, 'pod', 'client')}\tclient" in hosts
    # The built-in program in the same pod shares its localhost.
    assert cluster.join("web", *GET, "http://127.0.0.1").out == "200"


def test_a_program_has_the_network_of_a_node(cluster: UserPodwire) -> None:
    web = f"http://{address(cluster, 'service', 'web')}"
    for node in cluster.status()["nodes"]:
        until_served(cluster, node["name"], web)
    # It follows the node's routes.
    cluster.node("node-0", "ip", "route", "add", "192.0.2.0/24", "dev", "eth0")
    wait_for("the route", lambda: "192.0.2.0/24" in cluster.join("node-0", "ip", "route").out)


def test_only_programs_that_join_the_node_itself_reach_etcd(cluster: UserPodwire) -> None:
    manifest = pod("on-host", "node-0", image=PAUSE, hostNetwork=True)
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/on-host", "--timeout=60s")
    url = f"http://{cluster.status()['etcd']['ip']}:2379/version"
    # This one shares its real network namespace with the programs of the pod.
    with cluster.joined("node-0", "sh", "-c", "echo joined; exec sleep 600") as other:
        assert other.stdout is not None
        assert other.stdout.readline() == "joined\n"
        codes = [cluster.join(place, *GET, url).out for place in ("node-0", "on-host", "client")]
    cluster.kubectl("delete", "pod", "on-host", "--now")
    assert codes == ["200", "403", "403"]


@one_user
def test_kubectl_in_a_joined_shell_reaches_the_cluster(
    cluster: UserPodwire, tmp_path: Path
) -> None:
    (tmp_path / ".bashrc").write_text("export KUBECONFIG=$HOME/work; alias k=kubectl\n")
    variables = ("env", f"HOME={tmp_path}", f"KUBECONFIG={tmp_path}/work")
    script = "k get pod client -o name; echo $KUBECONFIG\n"
    command = [*variables, *cluster.words("join", "client", "--", "bash", "-i")]
    pod, kubeconfig = cluster.run(command, stdin=script).out.split()
    assert pod == "pod/client"
    assert not os.path.exists(kubeconfig)


@one_user
def test_errors_and_exit_codes_are_those_of_a_shell(cluster: UserPodwire) -> None:
    done = cluster.join("client", "no-such-program", check=False)
    assert (done.code, done.err) == (
        *(127, "podwire join: no-such-program: No such file or directory\n"),
    )
    assert cluster.join("client", "sh", "-c", "kill -9 $$", check=False).code == 137
    done = cluster.join("nowhere", "true", check=False)
    assert done.code == 2
    assert "no pod 'nowhere' in namespace 'default', and no node of that name" in done.err
    # Without a command it is the user's shell.
    assert (
        cluster.podwire("join", "client", stdin="echo $0 $(hostname)\n").out == "/bin/sh client\n"
    )


def captured(cluster: UserPodwire, pod: str, do: Callable[[], object]) -> bytes:
    """Capture a pod's interface to a file for the duration of the block."""
    node = cluster.kubectl("get", "pod", pod, "-o", "jsonpath={.spec.nodeName}").out
    file = cluster.home / "captured.pcapng"
    words = cluster.words("capture", node, "eth0", "--pod", pod, "-w", str(file))
    with cluster.start(words) as process:
        assert process.stderr is not None
        assert "capturing on" in process.stderr.readline()
        do()
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=60)
    return file.read_bytes()


def test_a_server_is_reached_by_its_service(cluster: UserPodwire) -> None:
    with cluster.joined("api", *server(cluster)):
        wait_for("the server", lambda: is_served(cluster))
        api = f"http://{address(cluster, 'service', 'api')}"
        assert "200 OK" in cluster.node("node-0", "curl", "-sI", api).out
        # A second program in the same pod.
        assert cluster.join("api", *GET, f"http://127.0.0.1:{PORT}").out == "200"


@one_user
def test_a_trace_follows_a_request_behind_a_real_program(cluster: UserPodwire) -> None:
    upstream = f"http://{address(cluster, 'pod', 'other')}:9"
    program = (
        "from urllib.request import urlopen; import wsgiref.simple_server as s\n"
        f"s.make_server('', {PORT}, lambda *_: urlopen('{upstream}')).serve_forever()"
    )
    with cluster.joined("api", cluster.python, "-c", program):
        api = url(cluster, "api")
        wait_for("the server", lambda: cluster.join("client", *GET, api, check=False).out == "500")
        traced = cluster.podwire("trace", "client", api, check=False).out
    assert ":9 of Pod other for the request" in traced
    assert "Nothing listens on TCP port 9" in traced


@one_user
def test_packets_are_traced_and_captured(cluster: UserPodwire) -> None:
    with cluster.joined("api", *server(cluster)):
        wait_for("the server", lambda: is_served(cluster))
        traced = cluster.podwire("trace", "-v", "client", f"api:{PORT}").out
        assert f"TCP port {PORT}" in traced
        assert "Flags [S.]" in traced
        assert b"GET / HTTP/1.1" in captured(cluster, "client", lambda: is_served(cluster))


@one_user
def test_policies_and_cut_links_stop_programs(cluster: UserPodwire) -> None:
    with cluster.joined("api", *server(cluster)):
        wait_for("the server", lambda: is_served(cluster))
        cluster.podwire("cut", "client", "api")
        assert is_silent(cluster)
        assert is_served(cluster, "other")
        cluster.podwire("heal")
        assert is_served(cluster)
        if NETWORKS[cluster.user] == "calico":
            cluster.kubectl("apply", "-f", "-", stdin=DENY_ALL)
            wait_for("the policy", lambda: is_silent(cluster))


def programs(cluster: UserPodwire, marker: str) -> list[str]:
    """The processes that have a word on their command line."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if marker.encode() in (process / "cmdline").read_bytes().split(b"\0"):
                found.append(process.name)
        except OSError:
            continue
    return found


def test_programs_exit_with_their_pod(cluster: UserPodwire) -> None:
    cluster.kubectl("run", "short", f"--image={PAUSE}")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/short", "--timeout=60s")
    marker = f"{os.getpid()}.5"
    script = f"setsid sleep {marker} & echo started; exec sleep {marker}"
    process = cluster.start(cluster.words("join", "short", "--", "sh", "-c", script))
    with process:
        assert process.stdout is not None
        assert process.stdout.readline() == "started\n"
        cluster.kubectl("delete", "pod", "short", "--now")
        _, said = process.communicate(timeout=60)
    assert said == "podwire join: pod default/short is gone\n"
    assert process.returncode == 128 + signal.SIGHUP
    wait_for("the end of the program in the background", lambda: not programs(cluster, marker))


@one_user
def test_a_command_is_a_pod_as_long_as_it_runs(cluster: UserPodwire) -> None:
    words = [cluster.python, "-m", "podwire", "run", "--cluster", cluster.name, "--name", "shop"]
    words += ["--port", str(PORT), "--service", "--"]
    command, _ = documented(cluster, "podwire run")
    with cluster.start(command) as process:
        ready = ("wait", "--for=condition=Ready", "pod/shop", "--timeout=60s")
        wait_for("the pod", lambda: cluster.kubectl(*ready, check=False).code == 0)
        until_served(cluster, "client", f"http://shop:{PORT}")
        # Only the node can clean up after a SIGKILL.
        process.kill()
        cluster.kubectl("wait", "--for=delete", "pod/shop", "service/shop", "--timeout=10s")
        process.communicate(timeout=60)
    # It is restarted until a signal terminates it.
    runs = cluster.home / "runs"
    script = f"echo up >> {runs}; [ $(grep -c up {runs}) = 1 ] && exit 3; kill $$"
    again = [*words[:-1], "--restart", "--"]
    done = cluster.run([*again, "sh", "-c", script], check=False)
    assert (done.code, runs.read_text()) == (143, "up\nup\n")
    assert cluster.kubectl("get", "pod", "shop", check=False).code != 0


@one_user
def test_a_crash_of_the_pod_kills_a_joined_program(cluster: UserPodwire) -> None:
    with cluster.joined("other", "sh", "-c", "echo started; exec sleep 600") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "started\n"
        cluster.podwire("crash", "pod/other")
        try:
            assert process.wait(60) == 128 + signal.SIGKILL
            assert "injected crash fault" in cluster.join("other", "true", check=False).err
        finally:
            cluster.podwire("heal")


@one_user
def test_the_doctor_finds_all_that_this_needs(cluster: UserPodwire) -> None:
    command, shown = documented(cluster, "Host requirements")
    said = cluster.run(command).out
    assert matches(shown, said), said
    assert "ok  virtual network devices" in said


@one_user
def test_programs_exit_with_their_node(cluster: UserPodwire) -> None:
    node = cluster.kubectl("get", "pod", "other", "-o", "jsonpath={.spec.nodeName}").out
    pid = next(each["pid"] for each in cluster.status()["nodes"] if each["name"] == node)
    marker = f"{os.getpid()}.7"
    process = cluster.start(
        cluster.words("join", "other", "--", "sh", "-c", f"echo started; exec sleep {marker}")
    )
    with process:
        assert process.stdout is not None
        assert process.stdout.readline() == "started\n"
        os.kill(pid, signal.SIGKILL)
        _, said = process.communicate(timeout=60)
    assert said == f"podwire join: {node}, its node, is gone\n"
    wait_for("the end of the program", lambda: not programs(cluster, marker))
