"""compose.yaml on the engine that runs here: what the documentation has people type.

It is skipped where no engine answers or the image's base cannot be had.  ``PODWIRE_BASE`` names
another base; without a registry, one can be made::

    debootstrap --variant=minbase --include=python3,python3-venv,ca-certificates bookworm root
    tar -C root -c . | docker import - podwire-base

The project has names, addresses and an image of its own, which are removed at the end.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from tests.support.documented_commands import parse
from tests.support.harness import COMMAND_TIMEOUT_S, Done, wait_for
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

# What the image and the project are made of.
PARTS: Final = ("podwire", "emulator", "agents", "etcd", "examples")
FILES: Final = (
    *("compose.yaml", "Dockerfile", ".dockerignore"),
    *("requirements.lock", "requirements-build.lock", "pyproject.toml", "hatch_build.py"),
    *("README.md", "LICENSE"),
)
DEFAULT_BASE: Final = "python:3.13-slim"
# Certificates that Debian's hosts trust beside the usual ones.
AUTHORITIES: Final = Path("/usr/local/share/ca-certificates")
ENGINE_TIMEOUT_S: Final = 10.0
BUILD_TIMEOUT_S: Final = 900.0
WELCOME: Final = "<title>Welcome to nginx!</title>"
# Neither the default addresses nor those of the second project in the documentation.
SUBNET, HOST = "10.29", "127.0.0.29"
NODES: Final = {"kube-0": f"{SUBNET}.68.222", "kube-1": f"{SUBNET}.95.205"}
WEB = """
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
"""

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(1200)]


def documented_lines() -> str:
    """The README's commands that start a cluster of containers."""
    for step in parse((ROOT / "README.md").read_text()).steps:
        if step.commands[0].startswith("docker compose up"):
            return "".join(f"{command}\n" for command in step.commands)
    pytest.fail("the README does not show how to start the containers")


class Project:
    """A compose project in a folder of its own."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.env = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "KUBECONFIG": str(home / "kubeconfig"),
            "COMPOSE_PROJECT_NAME": f"podwire-test-{os.getpid()}",
            "PODWIRE_IMAGE": f"podwire-test-{os.getpid()}",
            "PODWIRE_SUBNET": SUBNET,
            "PODWIRE_HOST": HOST,
        }
        self._compose = ["docker", "compose"]
        if self.run("docker", "compose", "version", check=False).code != 0:
            self._compose = ["docker-compose"]

    def run(
        self,
        *argv: str,
        check: bool = True,
        stdin: str | None = None,
        timeout_s: float = COMMAND_TIMEOUT_S,
    ) -> Done:
        """Run a command in the project's folder."""
        done = subprocess.run(
            argv,
            env=self.env,
            cwd=self.home,
            input=stdin or "",
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        if check and done.returncode != 0:
            pytest.fail(f"{' '.join(argv)}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return Done(list(argv), done.returncode, done.stdout, done.stderr)

    def type(self, lines: str) -> str:
        """Type lines of the documentation; return what they print."""
        lines = lines.replace("docker compose", " ".join(self._compose))
        return self.run("bash", "-ec", lines, timeout_s=BUILD_TIMEOUT_S).out

    def compose(self, *argv: str, check: bool = True) -> Done:
        return self.run(*self._compose, *argv, check=check, timeout_s=2 * COMMAND_TIMEOUT_S)

    def podwire(self, service: str, *argv: str, check: bool = True) -> Done:
        """A verb of podwire inside a container."""
        return self.compose("exec", "-T", service, "podwire", *argv, check=check)

    def kubectl(self, *argv: str, stdin: str | None = None) -> Done:
        return self.run("kubectl", *argv, stdin=stdin)

    def container(self, service: str) -> Any:
        """What the engine knows of a service's container."""
        labels = {"project": self.env["COMPOSE_PROJECT_NAME"], "service": service}
        filters = [f"--filter=label=com.docker.compose.{key}={labels[key]}" for key in labels]
        identity = self.run("docker", "ps", "-q", *filters).out.strip()
        (found,) = json.loads(self.run("docker", "inspect", identity).out)
        return found

    def health(self, service: str) -> str:
        return str(self.container(service)["State"]["Health"]["Status"])

    def gets_page(self, url: str) -> bool:
        return WELCOME in self.run("curl", "-sS", "-m", "2", url, check=False).out


def why_not() -> str:
    """Why no image can be built here, or ""."""
    if shutil.which("docker") is None:
        return "no docker here"
    try:
        info = subprocess.run(
            ["docker", "info"], capture_output=True, timeout=ENGINE_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        return f"no engine answers within {ENGINE_TIMEOUT_S:.0f} s"
    if info.returncode != 0:
        return "no engine runs here (docker info)"
    base = os.environ.get("PODWIRE_BASE", DEFAULT_BASE)
    for look in (["docker", "image", "inspect", base], ["docker", "pull", "-q", base]):
        if subprocess.run(look, capture_output=True, check=False).returncode == 0:
            return ""
    return f"the image {base} is not here and cannot be pulled; PODWIRE_BASE names another"


@pytest.fixture(scope="module")
def project(home: Path) -> Iterator[Project]:
    """The project after the documentation's lines."""
    if reason := why_not():
        pytest.skip(reason)
    for part in PARTS:
        ignored = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / part, home / part, symlinks=True, ignore=ignored)
    for file in (*(ROOT / name for name in FILES), *AUTHORITIES.glob("*.crt")):
        shutil.copy(file, home)
    made = Project(home)
    try:
        assert set(re.findall(r"^(\S+) +Ready", made.type(documented_lines()), re.MULTILINE)) == {
            *NODES
        }
        yield made
    finally:
        print(made.compose("logs", "--tail", "20", check=False).out)
        made.compose("down", "--volumes", check=False)
        made.run("docker", "image", "rm", made.env["PODWIRE_IMAGE"], check=False)


def test_no_container_has_any_privilege(project: Project) -> None:
    for service in ("etcd", "controlplane", *NODES):
        found = project.container(service)
        host = found["HostConfig"]
        assert not host["Privileged"]
        assert not host["CapAdd"]
        assert host["CapDrop"] == ["ALL"]
        assert host["ReadonlyRootfs"]
        assert found["Config"]["User"] == "65534:65534"
        for bindings in (host["PortBindings"] or {}).values():
            assert [binding["HostIp"] for binding in bindings] == [HOST]


def test_the_host_drives_the_cluster_and_reaches_its_pods(project: Project) -> None:
    project.kubectl("create", "deployment", "web", "--image=nginx:1.7.9", "--replicas=2")
    project.kubectl("create", "-f", "-", stdin=WEB)
    project.kubectl("rollout", "status", "deployment/web", "--timeout=30s")
    here = (f"{HOST}:30080", f"{HOST}:30081")
    for place in (*(f"{ip}:30080" for ip in NODES.values()), *here):
        wait_for(f"http://{place} answers", lambda at=place: project.gets_page(f"http://{at}"))


def test_pods_of_two_containers_reach_each_other(project: Project) -> None:
    first, second = (pod(project, node) for node in NODES)
    ip = second["status"]["podIP"]
    out = project.kubectl("exec", first["metadata"]["name"], "--", "ping", "-c", "1", ip).out
    assert "ttl=62" in out
    # Control sockets lie in the shared volume: every container can ask every node.
    routes = project.podwire("kube-0", "exec", "kube-1", "--", "ip", "route").out
    assert "10.10.64.0/19 dev eth0 proto kernel scope link src 10.10.95.205" in routes
    traced = project.podwire("kube-1", "trace", "-v", "kube-0", f"{ip}:80").out
    assert "flannel.1" in traced
    assert re.search(r"^kube-1", traced, re.MULTILINE)


def pod(project: Project, node: str) -> dict[str, Any]:
    found = json.loads(project.kubectl("get", "pods", "-l", "app=web", "-o", "json").out)["items"]
    (chosen,) = [item for item in found if item["spec"]["nodeName"] == node]
    return dict(chosen)


def test_more_nodes_come_with_scale_and_go_without_it(project: Project) -> None:
    project.compose("up", "-d", "--scale", "node=2")
    names = {"node/node-1", "node/node-2"}
    wait_for(
        "the new nodes are registered",
        lambda: names <= {*project.kubectl("get", "nodes", "-o", "name").out.split()},
        within_s=60.0,
        every_s=0.5,
    )
    project.kubectl("wait", "--for=condition=Ready", "--timeout=50s", *names)
    project.compose("up", "-d")
    assert project.compose("ps", "-q", "node").out == ""
    project.kubectl("delete", *names)


def test_a_killed_node_comes_back_with_its_subnet_and_its_pods(project: Project) -> None:
    before = pod(project, "kube-1")["status"]["podIP"]
    project.compose("kill", "kube-1")
    assert project.podwire("kube-0", "status", "kube-1", check=False).code == 1
    project.compose("up", "-d")
    # Without a wait: "up" returns when it is ready.
    assert project.health("kube-1") == "healthy"
    wait_for("its port answers", lambda: project.gets_page(f"http://{NODES['kube-1']}:30080"))
    after = pod(project, "kube-1")["status"]["podIP"]
    assert before.rsplit(".", 1)[0] == after.rsplit(".", 1)[0]


def test_a_cluster_outlives_down_but_not_its_volumes(project: Project) -> None:
    project.compose("down")
    project.compose("up", "-d")
    assert project.kubectl("get", "deployment", "web", "-o", "name").out == "deployment.apps/web\n"
    project.compose("down", "--volumes")
    label = f"label=com.docker.compose.project={project.env['COMPOSE_PROJECT_NAME']}"
    for kind in (["ps", "-a"], ["volume", "ls"], ["network", "ls"]):
        assert project.run("docker", *kind, "-q", "--filter", label).out == ""
