"""compose.yaml on a real Docker engine.  Run these tests with ``tests/compose/run``.

On the host's engine, every project has its own name, addresses and image, so that it leaves the
user's projects alone.  On the private engine, the first project uses the default addresses.
"""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from tests.compose.project import (
    BUILD_TIMEOUT_S,
    TIMEOUT_S,
    WELCOME,
    Project,
    copy_tree,
    guide_commands,
    wait_until,
)
from tests.support.net import compiled_copy
from tests.support.ui import Ui
from tests.support.welcome import suggested_commands

if TYPE_CHECKING:
    from collections.abc import Iterator

# The host part of each node's address.
NODES: Final = {"kube-0": "68.222", "kube-1": "95.205"}
KERNEL: Final = "podwire.emulator.net.stack.kernel"
IS_PRIVATE: Final = "PODWIRE_TEST_PRIVATE_ENGINE" in os.environ
FIRST: Final = {} if IS_PRIVATE else {"PODWIRE_SUBNET": "10.29", "PODWIRE_HOST": "127.0.0.29"}
SECOND: Final = {"PODWIRE_SUBNET": "10.30", "PODWIRE_HOST": "127.0.0.30"}
OWN_SUITE: Final = """
import os
import pathlib

import pathspec


async def test_selected(podwire_cluster, tmp_path):
    assert set(podwire_cluster.nodes) == {"kube-0", "kube-1", "node-1", "node-2"}
    assert os.getuid() == 65534
    assert "CapBnd:\\t0000000000000000" in pathlib.Path("/proc/self/status").read_text()


def test_other():
    assert False
"""

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    """The default project after the README's commands; tests restore what they change.

    Its examples are as umask 077 leaves them, except for one suite.  The other files keep their
    modes, so that all projects share the build cache.
    """
    clone = tmp_path_factory.mktemp("private-clone")
    copy_tree(clone)
    first = Project(clone, "first", PODWIRE_SHOW="packets", **FIRST)
    first.run("chmod", "-R", "go=", "examples")
    first.run("chmod", "-R", "a+rX", "examples/testing")
    with first.started() as started:
        yield started


@pytest.fixture
def healed(project: Project) -> Iterator[None]:
    """Keep the faults of a failed test from delaying the next ones."""
    yield
    project.podwire("heal")


def wait_for_connection(project: Project) -> None:
    _alias, (_, *trace), _cut = guide_commands("Trace packets and inject faults")
    wait_until("client reaches web", lambda: project.podwire(*trace, check=False).code == 0)


def dashboard(project: Project) -> Ui:
    return Ui(None, project.podwire("ui").out.strip())


def packet_path(project: Project) -> str:
    """Return doctor's report; other checks fail, because containers cannot create namespaces."""
    report = project.podwire("doctor", check=False).out
    return re.findall(r"ok +packet path +(.*\n.*)", report)[0]


def check_readme_commands(project: Project, network: str) -> None:
    """Check the output of the README's commands, and the cluster that they started."""
    output = project.transcript
    assert set(re.findall(r"^(\S+) +Ready", output, re.MULTILINE)) == set(NODES)
    assert re.search(r"send +kube-0/client .* delivery +kube-1/web ", output, re.DOTALL)
    assert WELCOME in output
    assert "= 2 passed in " in output
    code, version = Ui(None, output.splitlines()[-1]).ask("GET", "/version")
    assert (code, version["major"]) == (200, "1")
    assert json.loads(project.podwire("status", "-o", "json").out)["network"] == network
    addresses = [f"{project.subnet}.{host}:30080" for host in NODES.values()]
    for address in (*addresses, f"{project.host}:30080", f"{project.host}:30081"):
        wait_until(f"{address} serves the page", lambda at=address: project.serves_page(at))


def test_the_readme_commands_start_flannel_with_the_pure_image(project: Project) -> None:
    check_readme_commands(project, "flannel")
    report = packet_path(project)
    assert report.startswith("pure Python\n")
    assert report.endswith("PODWIRE_PACKET_PATH=compiled docker compose up -d --build")


def test_up_builds_only_the_runtime_image(clone: Path) -> None:
    fresh = Project(clone, "fresh", **SECOND)
    try:
        with fresh.cleaned_up():
            up = ("docker", "compose", "up", "--no-start", "--pull=never")
            done = fresh.run(*up, timeout_s=BUILD_TIMEOUT_S)
            assert "requirements-tests.lock" not in done.out + done.err
            assert "tests" not in fresh.compose("ps", "--all", "--services").out.split()
    finally:
        fresh.remove_image()


def test_the_printed_commands_work_in_another_terminal(project: Project) -> None:
    """test_welcome.py pastes the others, which change the cluster."""
    show_map, write_kubeconfig, run_tests, *_ = suggested_commands(project.welcome())
    script = f"""
        unset COMPOSE_PROJECT_NAME PODWIRE_IMAGE PODWIRE_SUBNET PODWIRE_HOST
        {show_map}
        {write_kubeconfig}
        kubectl --kubeconfig kubeconfig get pod web -o name
        {run_tests} --collect-only
    """
    output = project.run("bash", "-ec", script).out
    assert dashboard(project).token in output
    assert "pod/web\n" in output
    assert "2 tests collected" in output
    assert (project.directory / "kubeconfig").stat().st_mode & 0o777 == 0o600


def test_a_compose_service_becomes_a_service_of_the_cluster(project: Project) -> None:
    files = ("-f", "compose.yaml", "-f", "examples/compose-service/compose.yaml")
    start, request = guide_commands("Add your own service")
    project.run(*start)
    wait_until(
        "a pod reaches the container",
        lambda: "Directory listing" in project.run(*request, "-m5", check=False).out,
    )
    fetch = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1], timeout=3).read())"
    version = "python3", "-c", fetch, f"http://{project.subnet}.64.51:2379/version"
    for service, is_admitted in (("app-proxy", True), ("app", False)):
        done = project.compose(*files, "exec", "-T", service, *version, check=False)
        assert ("etcdserver" in done.out) == is_admitted
    for service in ("app-proxy", "app"):
        project.compose(*files, "stop", "--timeout", str(int(TIMEOUT_S)), service)
        project.compose(*files, "rm", "--force", service)
    project.run("docker", "network", "rm", f"{project.name}_default")
    assert "/app" not in project.kubectl("get", "services,deployments", "-o", "name").out


def test_the_container_of_a_node_acts_as_the_node(project: Project) -> None:
    commands = guide_commands("Run commands on a node")
    routes, private_file, capture, leases, _shell, elsewhere = commands
    assert project.run(*leases).out.count('"PublicIP"') == len(NODES)
    assert " dev eth0 " in project.run(*routes).out
    assert project.run(*elsewhere).out == project.compose("exec", "kube-1", "ip", "route").out
    ping = "docker compose exec -d kube-1 ping -c 20 -i 0.5 kube-0"
    project.run("sh", "-ec", f"{ping}; {' '.join(private_file)}; {' '.join(capture)}")
    assert (project.directory / "kube-0.pcap").stat().st_mode & 0o777 == 0o600
    assert (project.directory / "kube-0.pcap").read_bytes().startswith(bytes.fromhex("d4c3b2a1"))
    script = "echo $PODWIRE_COMPOSE_SERVICE; kubectl get pod web -o name"
    assert project.compose("exec", "kube-0", "bash", "-ic", script).out == "kube-0\npod/web\n"
    without_node = project.compose("exec", "ui", "ip", "route", check=False)
    assert without_node.code == 127
    assert "podwire exec NODE -- ip route" in without_node.err


def test_lessons_name_a_shell_that_has_their_commands(project: Project) -> None:
    *_, shell = project.podwire("learn").err.splitlines()
    assert shell == f"  docker compose -p {project.name} exec ui bash"
    done = project.run(*shell.split(), "-ec", "podwire learn; kubectl get pod web -o name")
    assert (done.out.splitlines()[-1], done.err) == ("pod/web", "")


def test_the_logs_show_the_protocol_and_the_packets(project: Project) -> None:
    assert "lease taken:" in project.compose("logs", "etcd").out
    assert "kube-0.packet:" in project.compose("logs", "kube-0").out


def test_the_image_has_the_bytecode_of_the_standard_library(project: Project) -> None:
    imports = project.compose("exec", "-T", "ui", "python3", "-v", "-c", "import asyncio").err
    origins = re.findall(r"# code object from '?([^'\n]+)", imports)
    assert {Path(origin).suffix for origin in origins} == {".pyc"}


def test_examples_pass_in_the_tests_service_and_write_a_report(project: Project) -> None:
    """One of them needs nodes with the default names, and the other virtual time."""
    done = project.run(
        *("env", "PODWIRE_TESTS=./examples/testing", "docker", "compose", "run", "--rm", "tests"),
        *("--strict-markers", "--junitxml=report.xml", "test_retries.py", "test_direct_routes.py"),
    )
    assert "2 tests got their own cluster" in done.out
    *_, fetch_reports = guide_commands("Run tests")
    project.run(*fetch_reports)
    assert 'skipped="0" tests="2"' in (project.directory / "reports/report.xml").read_text()


def test_a_host_program_for_an_image_is_rejected_before_any_pod_waits(project: Project) -> None:
    script = (
        "import podwire\n"
        "with podwire.SyncCluster.attach('podwire') as cluster:\n"
        "    with cluster.run(['sleep', '60'], image='shop'):\n"
        "        print('the block has started')\n"
    )
    done = project.compose("exec", "-T", "ui", "python3", "-c", script, check=False)
    assert not done.out
    assert "no node of cluster 'podwire' can run a program of this host, so use serve()" in done.err
    assert "not allowed to create namespaces" in done.err


def test_no_container_has_any_privilege(project: Project) -> None:
    for service in ("etcd", "controlplane", "ui", "welcome", *NODES):
        found = project.container(service)
        host = found["HostConfig"]
        assert not host["Privileged"]
        assert not host["CapAdd"]
        assert host["CapDrop"] == ["ALL"]
        assert host["ReadonlyRootfs"]
        assert found["Config"]["User"] == "65534:65534"
        expected = dashboard(project).host if service == "ui" else project.host
        for bindings in (host["PortBindings"] or {}).values():
            assert [binding["HostIp"] for binding in bindings] == [expected]


def test_only_containers_reach_an_unpublished_node_port(project: Project) -> None:
    project.kubectl("create", "deployment", "shop", "--image=nginx:1.7.9", "--replicas=2")
    project.kubectl("create", "service", "nodeport", "shop", "--tcp=80:80", "--node-port=30090")
    project.kubectl("rollout", "status", "deployment/shop", f"--timeout={TIMEOUT_S}s")
    fetch = "import sys, urllib.request as r; print(r.build_opener(r.ProxyHandler({}))"
    fetch += ".open(sys.argv[1], timeout=5).read())"
    for host in NODES.values():
        url = f"http://{project.subnet}.{host}:30090"
        peer = "exec", "-T", "ui", "python3", "-c", fetch, url
        wait_until(
            f"{url} serves the page",
            lambda argv=peer: WELCOME in project.compose(*argv, check=False).out,
        )
        from_host = project.run("curl", "-sS", "--noproxy", "*", url)
        assert "PODWIRE_PEERS does not list its address" in from_host.out


def test_pods_of_two_containers_reach_each_other(project: Project) -> None:
    ip = project.pod("client")["status"]["podIP"]
    assert "ttl=62" in project.kubectl("exec", "web", "--", "ping", "-c1", "-W60", ip).out
    # The control sockets are in the shared volume, so every container reaches every node.
    routes = project.podwire("exec", "kube-1", "--", "ip", "route", service="kube-0").out
    assert "10.10.64.0/19 dev eth0 proto kernel scope link src 10.10.95.205" in routes


def test_the_map_needs_the_token_and_its_own_origin(project: Project) -> None:
    ui = dashboard(project)
    assert (ui.host, ui.port) == ("127.0.0.1" if IS_PRIVATE else "127.10.29.1", 6480)
    assert ui.ask("GET", "/api/v1/nodes")[0] == 200
    assert ui.ask("GET", "/api/v1/nodes", None, {"Authorization": ""})[0] == 401
    for headers in (
        {"Host": "example.test:6480"},
        {"Host": f"{project.subnet}.64.102:6480"},
        {"Origin": "http://example.test"},
    ):
        assert ui.ask("GET", "/api/v1/nodes", None, headers)[0] == 403
    log = project.compose("logs").out
    assert "'podwire ui' prints its URL" in log
    assert ui.token not in log


def test_the_map_is_published_on_loopback_even_if_the_other_ports_are_not(clone: Path) -> None:
    public = Project(clone, "public", PODWIRE_HOST="0.0.0.0", PODWIRE_UI_PORT="7000")
    services = json.loads(public.compose("config", "--format", "json").out)["services"]
    assert [port["host_ip"] for port in services["controlplane"]["ports"]] == ["0.0.0.0"]
    (port,) = services["ui"]["ports"]
    assert (port["host_ip"], int(port["published"])) == ("127.0.0.1", 7000)
    assert "--published=127.0.0.1:7000" in services["ui"]["command"]


def test_a_second_project_publishes_its_map_at_another_address(clone: Path) -> None:
    second = Project(clone, "second", **SECOND)
    ui = json.loads(second.compose("config", "--format", "json").out)["services"]["ui"]
    assert [port["host_ip"] for port in ui["ports"]] == ["127.10.30.1"]
    assert "--published=127.10.30.1:6480" in ui["command"]


@pytest.mark.usefixtures("healed")
def test_the_map_cuts_probes_and_heals(project: Project) -> None:
    ui = dashboard(project)
    probe = {"source": "client", "target": f"{project.pod('web')['status']['podIP']}:80"}

    def is_delivered() -> bool:
        code, result = ui.ask("POST", "/podwire/probes", probe)
        assert code == 200, result
        return bool(result["trace"]["answer"]["ok"])

    assert ui.ask("POST", "/podwire/actions", {"verb": "cut", "targets": [*NODES]})[0] == 200
    assert not is_delivered()
    (fault,) = ui.ask("GET", "/podwire/map")[1]["faults"]
    assert fault["text"] == "kube-0 ↔ kube-1 is cut"
    assert ui.ask("POST", "/podwire/actions", {"verb": "heal", "targets": [*NODES]})[0] == 200
    wait_until("the probe is delivered", is_delivered)

    with ui.open("GET", "/podwire/map?packets=kube-0&peer=kube-1&timeoutSeconds=60") as stream:
        lines = (json.loads(line) for line in stream if line.strip())
        assert any("header" in line for line in lines)
        assert is_delivered()
        packets = (packet for line in lines for packet in line.get("packets", ()))
        assert any(packet["layers"][0]["protocol"] == "Real UDP" for packet in packets)


@pytest.mark.thorough("impair", "hang")
@pytest.mark.usefixtures("healed")
@pytest.mark.parametrize(
    ("fault", "cause", "remedy"),
    [
        ("cut kube-0 kube-1", "The link between kube-0 and kube-1 is cut", "heal kube-0 kube-1"),
        ("impair client web --loss 100", "The link default/client ↔ default/web is cut", "heal"),
        ("hang kube-1", "kube-1 hangs", "heal kube-1"),
        ("crash kube-1", "kube-1 has crashed", "heal kube-1"),
    ],
    ids=["cut", "impair", "hang", "crash"],
)
def test_the_remedy_of_a_fault_repairs_it(
    project: Project, fault: str, cause: str, remedy: str
) -> None:
    project.podwire(*fault.split())
    report = project.podwire("diagnose", check=False).out
    assert re.search(rf"{cause}.*\n(?: +Effect.*\n)* +Remedy: podwire {remedy}\n", report)
    assert "healed" in project.podwire(*remedy.split()).out
    wait_for_connection(project)


@pytest.fixture(scope="module")
def scaled(project: Project) -> None:
    """Add two nodes; the last test that uses them removes them."""
    (scale,) = guide_commands("Add and remove nodes")
    project.run(*scale, "--wait")


@pytest.mark.usefixtures("scaled")
def test_a_users_suite_leaves_the_containers_alone(project: Project) -> None:
    """The variables differ from those of "up", as they do in another terminal."""

    def starts() -> set[str]:
        containers = project.compose("ps", "-q").out.split()
        fields = "--format={{.Id}} {{.State.StartedAt}}"
        return set(project.run("docker", "inspect", fields, *containers).out.splitlines())

    (project.directory / "suite").mkdir()
    (project.directory / "suite/test_own.py").write_text(OWN_SUITE)
    before = starts()
    done = project.run(
        *("env", "PODWIRE_TESTS=./suite", "PODWIRE_TESTS_PACKAGES=pathspec pytest>=8"),
        *("PODWIRE_NETWORK=weave", "PODWIRE_SUBNET=10.28", "PODWIRE_MTU=1400"),
        *("docker", "compose", "run", "--rm", "--build", "tests", "-k", "test_selected"),
        *("-o", "filterwarnings=error::pytest.PytestDeprecationWarning"),
        timeout_s=BUILD_TIMEOUT_S,
    )
    assert "1 passed, 1 deselected in " in done.out
    assert starts() == before


@pytest.mark.usefixtures("scaled")
def test_a_scaled_container_acts_as_its_node(project: Project) -> None:
    project.kubectl("wait", "--for=condition=Ready", f"--timeout={TIMEOUT_S}s", "node/node-2")
    own = project.compose("exec", "--index=2", "node", "ip", "-brief", "address", "show", "eth0")
    assert own.out == project.podwire("exec", "node-2", "--", *own.argv[5:]).out


@pytest.mark.usefixtures("scaled")
def test_scaled_nodes_leave_the_status_when_they_are_deleted(project: Project) -> None:
    def listed() -> set[str]:
        return set(re.findall(r"^(node-\d+) ", project.podwire("status").out, re.MULTILINE))

    names = {"node/node-1", "node/node-2"}
    project.kubectl("wait", "--for=condition=Ready", f"--timeout={TIMEOUT_S}s", *names)
    # A killed node leaves its sockets behind, and a stopped one removes them.
    project.run("docker", "kill", project.compose("ps", "-q", "node").out.split()[0])
    project.compose("up", "-d")
    assert project.compose("ps", "-q", "node").out == ""
    assert listed() == {"node-1", "node-2"}
    project.kubectl("delete", *names)
    wait_until("the deleted nodes leave the status", lambda: not listed())
    assert "node-" not in project.podwire("diagnose", check=False).out


@pytest.mark.thorough(repeats="test_the_readme_commands_start_flannel_with_the_pure_image")
def test_the_readme_commands_start_calico_in_a_second_project(
    project: Project, clone: Path
) -> None:
    with Project(clone, "calico", PODWIRE_NETWORK="calico", **SECOND).started() as second:
        check_readme_commands(second, "calico")
        first_map, second_map = dashboard(project), dashboard(second)
        assert second_map.host == "127.10.30.1"
        other_token = {"Authorization": f"Bearer {first_map.token}"}
        assert second_map.ask("GET", "/version", None, other_token)[0] == 401
        assert f"{second.subnet}.{NODES['kube-0']}" in second.podwire("status", "kube-0").out


def test_a_cluster_outlives_down_but_not_its_volumes(project: Project) -> None:
    """This is the last test of ``project``."""
    project.compose("down")
    # The image has no copy of this protocol.
    project.run("cp", "examples/routing/distance_vector.py", "examples/mine.py")
    project.run("chmod", "a+rX", "examples", "examples/mine.py")
    _, (variable, *up) = guide_commands("Choose the pod network")
    project.run("env", variable.replace("routing/distance_vector", "mine"), *up)
    assert json.loads(project.podwire("status", "-o", "json").out)["network"] == "mine.py"
    assert project.kubectl("get", "pod", "web", "-o", "name").out == "pod/web\n"
    assert dashboard(project).ask("GET", "/api/v1/namespaces/default/pods/web")[0] == 200
    project.compose("down", "--volumes")
    label = f"label=com.docker.compose.project={project.name}"
    for kind in (["ps", "-a"], ["volume", "ls"], ["network", "ls"]):
        assert project.run("docker", *kind, "-q", "--filter", label).out == ""


@pytest.mark.thorough(repeats="test_the_readme_commands_start_flannel_with_the_pure_image")
def test_the_readme_commands_start_weave(clone: Path) -> None:
    with Project(clone, "weave", PODWIRE_NETWORK="weave", **SECOND).started() as started:
        check_readme_commands(started, "weave")


@pytest.mark.thorough(repeats="test_the_readme_commands_start_flannel_with_the_pure_image")
def test_the_readme_commands_start_gossip_which_relays_along_a_line(clone: Path) -> None:
    with Project(clone, "gossip", PODWIRE_NETWORK="gossip", **SECOND).started() as started:
        check_readme_commands(started, "gossip")
        started.compose("up", "-d", "--scale", "node=2")

        def members() -> int:
            return started.podwire("exec", "kube-0", "--", "serf", "members").out.count("podcidr=")

        wait_until("the new nodes are members", lambda: members() == 4)
        started.podwire("cut", "kube-0", "kube-1,node-2")
        started.podwire("cut", "node-1", "kube-1")

        def takes_both_relays() -> bool:
            done = started.podwire("trace", "client", "web:80", "-o", "json", check=False)
            return done.code == 0 and json.loads(done.out)["relays"]["request"] == relays

        relays = ["node-1", "node-2"]
        wait_until("packets take two relays", takes_both_relays)


@pytest.mark.thorough(repeats="test_the_readme_commands_start_flannel_with_the_pure_image")
def test_the_readme_commands_start_the_compiled_image(clone: Path, tmp_path: Path) -> None:
    """The build stage has no installed Podwire, and no compiler until it installs one."""
    variables = {"PODWIRE_PACKET_PATH": "compiled", "MYPYC_OPT_LEVEL": "0", **SECOND}
    with Project(clone, "compiled", **variables).started() as started:
        check_readme_commands(started, "flannel")
        assert packet_path(started).startswith("compiled\n")
        program = f"import sys, {KERNEL} as kernel; print(kernel.__file__, sys.version, sep='\\n')"
        found = started.compose("exec", "-T", "kube-0", "python3", "-c", program).out
        library, python_version = found.splitlines()
        assert library.endswith(".so")
        if IS_PRIVATE:  # its image has the host's C library and compiler
            started.compose("cp", f"kube-0:{Path(library).parents[1]}", str(tmp_path))
            compiled_copy.adopt(tmp_path, python_version, optimization=0)
