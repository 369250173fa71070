"""After ``git pull``, ``docker compose up`` runs the new code, unless the user names an image."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

import pytest

from podwire.emulator.base.version import VERSION
from tests.compose.project import BUILD_TIMEOUT_S, Project, copy_tree, wait_until

if TYPE_CHECKING:
    from pathlib import Path

ADDRESSES: Final = {"PODWIRE_SUBNET": "10.31", "PODWIRE_HOST": "127.0.0.31"}
COMPONENTS: Final = ("etcd", "controlplane", "kube-0", "kube-1", "ui")
NEXT_VERSION: Final = "99.0"

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]


def replace_in(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


def starts(project: Project) -> set[tuple[str, str]]:
    containers = map(project.container, COMPONENTS)
    return {(each["Id"], each["State"]["StartedAt"]) for each in containers}


def objects(project: Project) -> set[str]:
    """Return the UIDs of the nodes, and of the pods and Services of the default namespace."""
    listed = json.loads(project.kubectl("get", "nodes,pods,services", "-o", "json").out)
    return {each["metadata"]["uid"] for each in listed["items"]}


def test_up_follows_the_clone_and_keeps_the_cluster(tmp_path: Path) -> None:
    copy_tree(tmp_path)
    project = Project(tmp_path, "upgrade", PODWIRE_NETWORK="calico", PODWIRE_IMAGE="", **ADDRESSES)
    # The user's own project may have the default image.
    replace_in(
        tmp_path / "compose.yaml", "PODWIRE_IMAGE:-podwire", f"PODWIRE_IMAGE:-{project.name}"
    )

    def compose(*words: str, image: str = "") -> str:
        argv = ("env", f"PODWIRE_IMAGE={image}", "docker", "compose", *words)
        return project.run(*argv, timeout_s=BUILD_TIMEOUT_S).out

    with project.started():
        first_images = (project.container("etcd")["Image"], f"{project.name}-tests")
        first_ids = project.run("docker", "inspect", "--format={{.Id}}", *first_images).out.split()
        first_starts, created = starts(project), objects(project)
        compose("up", "-d")
        assert starts(project) == first_starts

        replace_in(tmp_path / "emulator/base/version.py", VERSION, NEXT_VERSION)
        compose("up", "-d", image=project.name)
        assert starts(project) == first_starts
        assert project.podwire("--version").out == f"podwire {VERSION}\n"

        # The README sets it only for the first command.
        del project.env["PODWIRE_NETWORK"]
        try:
            early = project.run(
                *("docker", "compose", "run", "--rm", "tests"),
                check=False,
                timeout_s=BUILD_TIMEOUT_S,
            )
            remedy = f"restart it with 'docker compose -p {project.name} up -d'"
            rejection = f"runs Podwire {VERSION}, but this is {NEXT_VERSION}; {remedy}"
            assert early.code != 0
            assert rejection in early.out + early.err
            compose("up", "-d")
        finally:
            # They have lost their names, by which the project would remove them.
            project.run("docker", "image", "rm", *first_ids, check=False)

        assert project.podwire("--version").out == f"podwire {NEXT_VERSION}\n"
        assert json.loads(project.podwire("status", "-o", "json").out)["network"] == "calico"
        wait_until(
            "client reaches web",
            lambda: project.podwire("trace", "client", "web:80", check=False).code == 0,
        )
        assert objects(project) == created
        assert {project.container(service)["RestartCount"] for service in COMPONENTS} == {0}
        assert " passed in " in compose("run", "--rm", "tests")
