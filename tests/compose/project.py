"""Starts Compose projects from a copy of the tree, with the commands of the README."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from tests.support.documented_commands import parse, read_section
from tests.support.harness import Done, wait_for
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

# The build context and the files that compose.yaml and the README use.
DIRECTORIES: Final = ("podwire", "emulator", "agents", "etcd", "examples", "locks")
FILES: Final = (
    *("compose.yaml", "pull-policy.compose.yaml", "Dockerfile", ".dockerignore"),
    *("pyproject.toml", "hatch_build.py", "README.md", "LICENSE"),
)
# The additional CAs that a Debian host trusts.
AUTHORITIES: Final = Path("/usr/local/share/ca-certificates")
# These only bound a failure; the tests share the CPUs with the rest of the suite.
TIMEOUT_S: Final = 300.0
BUILD_TIMEOUT_S: Final = 1500.0
WELCOME: Final = "<title>Welcome to nginx!</title>"
PREFIX: Final = f"podwire-test-{os.getpid()}"


def wait_until(what: str, condition: Callable[[], object]) -> None:
    wait_for(what, condition, within_s=TIMEOUT_S, every_s=1.0)


def copy_tree(target: Path) -> None:
    """Copy what a clone has for Compose, because the README's commands write a kubeconfig."""
    for name in DIRECTORIES:
        ignored = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / name, target / name, symlinks=True, ignore=ignored)
    for name in FILES:
        shutil.copy(ROOT / name, target)
    copy_authorities(target)


def copy_authorities(target: Path) -> None:
    """Let the builds in a clone trust the host's CAs."""
    for file in AUTHORITIES.glob("*.crt"):
        shutil.copy(file, target)


def readme_commands(clone: Path = ROOT) -> str:
    """Return the README's block of Compose commands."""
    for step in parse((clone / "README.md").read_text()).steps:
        if step.commands[0].startswith("docker compose up"):
            return "".join(f"{command}\n" for command in step.commands)
    pytest.fail("the README does not show how to start the containers")


def guide_commands(heading: str) -> list[list[str]]:
    """Return the words of each command under a heading of docs/containers.md."""
    steps = read_section("containers", heading).steps
    return [shlex.split(command, comments=True) for step in steps for command in step.commands]


class Project:
    """A Compose project in ``directory``; ``variables`` are those of compose.yaml."""

    def __init__(self, directory: Path, name: str, **variables: str) -> None:
        self.directory = directory
        self.name = f"{PREFIX}-{name}"
        self.subnet = variables.get("PODWIRE_SUBNET", "10.10")
        self.host = variables.get("PODWIRE_HOST", "127.0.0.1")
        # What the README's commands printed.
        self.transcript = ""
        inherited = {
            key: value
            for key, value in os.environ.items()
            if key == "PODWIRE_BASE" or not key.startswith(("PODWIRE_", "COMPOSE_"))
        }
        self.env = {
            **inherited,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "KUBECONFIG": str(directory / f"{name}.kubeconfig"),
            "COMPOSE_PROJECT_NAME": self.name,
            "PODWIRE_IMAGE": self.name,
            **variables,
        }

    @contextlib.contextmanager
    def started(self) -> Iterator[Project]:
        """Run the README's commands; remove the containers, volumes and image afterwards."""
        try:
            with self.cleaned_up():
                commands = readme_commands(self.directory).replace("127.0.0.1", self.host)
                self.transcript = self.run("bash", "-ec", commands, timeout_s=BUILD_TIMEOUT_S).out
                assert (self.directory / "kubeconfig").stat().st_mode & 0o777 == 0o600
                (self.directory / "kubeconfig").rename(self.env["KUBECONFIG"])
                yield self
        finally:
            self.remove_image()

    @contextlib.contextmanager
    def cleaned_up(self) -> Iterator[Project]:
        """Remove the containers and volumes that the block creates, but not their image."""
        try:
            yield self
        finally:
            print(self.compose("logs", "--tail", "20", check=False).out)
            # One at a time, because Docker 20.10 can deadlock when containers exit concurrently.
            for container in self.compose("ps", "-q", check=False).out.split():
                self.run("docker", "rm", "--force", container, check=False)
            self.compose("down", "--volumes", "--remove-orphans", "--timeout", "0", check=False)

    def remove_image(self) -> None:
        images = (self.env["PODWIRE_IMAGE"] or self.name, f"{self.name}-tests")
        self.run("docker", "image", "rm", *images, check=False)

    def run(self, *argv: str, check: bool = True, timeout_s: float = TIMEOUT_S) -> Done:
        """Run a command in the project's directory."""
        done = subprocess.run(
            argv,
            env=self.env,
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        if check and done.returncode != 0:
            pytest.fail(f"{' '.join(argv)}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return Done(list(argv), done.returncode, done.stdout, done.stderr)

    def compose(self, *argv: str, check: bool = True) -> Done:
        return self.run("docker", "compose", *argv, check=check)

    def podwire(self, *argv: str, service: str = "ui", check: bool = True) -> Done:
        """Run a subcommand of podwire in a container."""
        return self.compose("exec", "-T", service, "podwire", *argv, check=check)

    def welcome(self) -> str:
        """Return the output of the service ``welcome``, once its last command is printed."""
        logs = ("logs", "--no-log-prefix", "welcome")
        wait_until("the commands are printed", lambda: " podwire heal " in self.compose(*logs).out)
        return self.compose(*logs).out

    def kubectl(self, *argv: str) -> Done:
        return self.run("kubectl", *argv)

    def pod(self, name: str) -> Any:
        return json.loads(self.kubectl("get", "pod", name, "-o", "json").out)

    def container(self, service: str) -> Any:
        """Return the engine's description of a service's container."""
        identity = self.compose("ps", "-q", service).out.strip()
        (found,) = json.loads(self.run("docker", "inspect", identity).out)
        return found

    def serves_page(self, address: str) -> bool:
        """Whether the host gets nginx's page from this address and port."""
        curl = ("curl", "-sS", "--noproxy", "*", "-m", "5", f"http://{address}")
        return WELCOME in self.run(*curl, check=False).out
