"""``git pull`` and ``docker compose up``, with the image and the volumes that a release has left.

Compose does not rebuild an existing image, so today's compose.yaml must suit the release's.
"""

from __future__ import annotations

import json
import shutil
from typing import TYPE_CHECKING, Final

import pytest

from tests.compose.project import (
    BUILD_TIMEOUT_S,
    DIRECTORIES,
    Project,
    copy_authorities,
    copy_tree,
    wait_until,
)
from tests.released.checkout import extract
from tests.released.suites.__main__ import RELEASES

if TYPE_CHECKING:
    from pathlib import Path

LAST, PREVIOUS, *_ = RELEASES
ADDRESSES: Final = {"PODWIRE_SUBNET": "10.31", "PODWIRE_HOST": "127.0.0.31"}
COMPONENTS: Final = ("etcd", "controlplane", "kube-0", "kube-1", "ui")

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(2 * BUILD_TIMEOUT_S)]


def check_out(version: str, clone: Path) -> None:
    try:
        extract(RELEASES[version], clone)
    except LookupError as error:
        pytest.skip(str(error))
    copy_authorities(clone)


def pull(clone: Path) -> None:
    """Replace a release's files with those of the working tree."""
    for name in DIRECTORIES:
        if (clone / name).exists():
            shutil.rmtree(clone / name)
    copy_tree(clone)


def images(project: Project) -> set[str]:
    return {project.container(service)["Image"] for service in COMPONENTS}


def objects(project: Project) -> set[str]:
    """Return the UIDs of the nodes, and of the pods and Services of the default namespace."""
    listed = json.loads(project.kubectl("get", "nodes,pods,services", "-o", "json").out)
    return {each["metadata"]["uid"] for each in listed["items"]}


def check_calico_runs(project: Project, expected_objects: set[str]) -> None:
    assert json.loads(project.podwire("status", "-o", "json").out)["network"] == "calico"
    wait_until(
        "client reaches web",
        lambda: project.podwire("trace", "client", "web:80", check=False).code == 0,
    )
    for node in ("kube-0", "kube-1"):
        assert "proto bird" in project.podwire("exec", node, "--", "ip", "route").out
    wait_until("the NodePort serves the page", lambda: project.serves_page(f"{project.host}:30080"))
    assert objects(project) == expected_objects
    assert {project.container(service)["RestartCount"] for service in COMPONENTS} == {0}


@pytest.mark.thorough(PREVIOUS)
@pytest.mark.parametrize("version", [LAST, PREVIOUS])
def test_calico_keeps_running_with_the_old_image_and_after_a_rebuild(
    version: str, tmp_path: Path
) -> None:
    check_out(version, tmp_path)
    with Project(tmp_path, "upgrade", PODWIRE_NETWORK="calico", **ADDRESSES).started() as project:
        assert project.podwire("--version").out.split()[1] == version
        released_images, created = images(project), objects(project)

        pull(tmp_path)
        # The README sets it only for the first command.
        del project.env["PODWIRE_NETWORK"]
        project.compose("up", "-d")
        assert images(project) == released_images
        check_calico_runs(project, created)
        # The tests' image is the release's too; it must know all options of compose.yaml.
        assert " passed in " in project.compose("run", "--rm", "tests", "--strict-config").out

        project.run("docker", "compose", "up", "-d", "--build", timeout_s=BUILD_TIMEOUT_S)
        assert images(project).isdisjoint(released_images)
        # It has lost its name, by which the project would remove it.
        project.run("docker", "image", "rm", *released_images, check=False)
        check_calico_runs(project, created)
        project.compose("exec", "-T", "ui", "touch", "/reports/writable")
