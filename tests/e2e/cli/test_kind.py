"""``podwire kind``: what scripts and CI jobs for kind do."""

from __future__ import annotations

import os
import shutil
import ssl
import subprocess
import sys
import urllib.request
from typing import TYPE_CHECKING

import pytest
import yaml

from podwire.cli.kind.images import destination, load_images
from podwire.emulator.base.errors import UsageError
from tests.support.cluster.joined_programs import UserPodwire, users
from tests.support.guide_sections import assert_shown, listing
from tests.support.harness import Podwire, wait_for
from tests.support.namespaces import why_no_namespaces
from tests.support.programs.image_archives import BUSYBOX, busybox_layer, image, save_docker

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

pytestmark = pytest.mark.e2e
SERVICE = """\
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: nginx}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
"""


# A fake local Docker with one image.
DOCKER = """#!/bin/sh
[ "$*" = "image inspect --format {{.Id}} me/app:1" ] && echo sha256:0 && exit
[ "$*" = "save me/app:1" ] && exec cat FOLDER/app.tar
echo "Error: No such image" >&2; exit 1
"""


@pytest.fixture
def podwire(home: Path) -> UserPodwire:
    """The command line of an ordinary user, whose Docker has built me/app:1."""
    user = users()[-1]
    folder = home / "job"
    folder.mkdir()
    (folder / "config").write_text(
        "apiVersion: v1\nkind: Config\nusers: [{name: mine, user: {}}]\n"
    )
    engine = folder / "bin" / "docker"
    engine.parent.mkdir()
    engine.write_text(DOCKER.replace("FOLDER", str(folder)))
    engine.chmod(0o755)
    if user is not None:
        home.chmod(0o755)
        for path in (folder, folder / "config"):
            os.chown(path, user, user)
    found = UserPodwire(folder, f"job{os.getpid()}", user)
    found.env["KUBECONFIG"] = str(folder / "config")
    found.env["PATH"] = f"{engine.parent}:{found.env['PATH']}"
    return found


def _documented(heading: str, podwire: UserPodwire) -> list[list[str]]:
    """Return kind's arguments for each command of a section, with this job's name and files."""
    files = {name: str(podwire.home / name) for name in ("kind.yaml", "tool.tar")}
    replacements = {"demo": podwire.name, **files}
    return [
        [replacements.get(word, word) for word in command.removeprefix("podwire kind").split()]
        for command in listing("sh", "kind", heading).splitlines()
    ]


def test_a_job_for_kind_runs(podwire: UserPodwire) -> None:
    name, port, folder = podwire.name, 18473, podwire.home
    file = folder / "kind.yaml"
    file.write_text(listing("yaml", "kind"))

    def kind(*words: str, code: int = 0) -> tuple[str, str]:
        done = podwire.run([podwire.python, "-m", "podwire", "kind", *words], check=False)
        assert done.code == code, done.err
        return done.out, done.err

    create, get_nodes = _documented("Creating a cluster", podwire)
    (delete,) = _documented("Deleting a cluster", podwire)
    out, told = kind(*create)
    try:
        assert out == ""
        assert f'Creating cluster "{name}" ...' in told
        assert f'Set kubectl context to "kind-{name}"' in told
        assert kind("get", "clusters")[0] == f"{name}\n"
        nodes = kind(*get_nodes)[0]
        assert_shown(nodes.replace(name, "demo"), "kind")
        assert nodes.split() == [
            f"{name}-control-plane",
            f"{name}-worker",
        ]
        config = yaml.safe_load(kind("get", "kubeconfig", "--name", name)[0])
        assert config["clusters"][0]["cluster"]["server"].startswith("https://127.0.0.8:")
        # By that address, whose certificate kubectl checks.
        podwire.kubectl("apply", "-f", "-", stdin=SERVICE)
        podwire.kubectl("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
        url = f"http://127.0.0.7:{port}/"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        page = wait_for("the published port serves", lambda: _page(opener, url))
        assert b"nginx" in page
        assert "already present" in kind("load", "docker-image", "nginx", "--name", name)[1]
        _, refusal = kind("load", "docker-image", "me/other:1", "--name", name, code=2)
        assert '"me/other:1" not present locally' in refusal
        _, refusal = kind("create", "cluster", "--name", name, code=1)
        assert f'already exist for a cluster with the name "{name}"' in refusal
        _check_own_image(podwire, kind)
    finally:
        kind(*delete)
    assert kind("get", "clusters") == ("", "No kind clusters found.\n")
    kept = yaml.safe_load((folder / "config").read_text())
    assert (kept["users"], kept["contexts"]) == ([{"name": "mine", "user": {}}], [])


def _check_own_image(podwire: UserPodwire, kind: Callable[..., tuple[str, str]]) -> None:
    """A job loads the image that it has built, and runs it."""
    if why_no_namespaces() or shutil.which(BUSYBOX) is None:
        return
    layers = (busybox_layer(),)
    for file, image_name in (("app.tar", "me/app:1"), ("tool.tar", "me/tool:1")):
        made = image(layers, {"Cmd": ["echo", f"this is {image_name}"]})
        save_docker(podwire.home / file, image_name, made)
    from_docker, from_archive = _documented("Loading images", podwire)
    _, told = kind(*from_docker)
    assert 'Image: "me/app:1" is loaded' in told
    assert "me/tool:1" in kind(*from_archive)[1]
    for name in ("app", "tool"):
        words = ("--image-pull-policy=Never", "--restart=Never")
        podwire.kubectl("run", name, f"--image=me/{name}:1", *words)
        done = "--for=jsonpath={.status.phase}=Succeeded"
        podwire.kubectl("wait", f"pod/{name}", done, "--timeout=60s")
        assert podwire.kubectl("logs", name).out == f"this is me/{name}:1\n"
    podwire.kubectl("run", "always", "--image=me/app:1", "--image-pull-policy=Always")
    wait_for(
        "the pull fails",
        lambda: "set imagePullPolicy to IfNotPresent" in podwire.kubectl("get", "events").out,
    )


def _page(opener: urllib.request.OpenerDirector, url: str) -> bytes:
    try:
        with opener.open(url, timeout=5) as answer:
            found: bytes = answer.read()
            return found
    except OSError:
        return b""


@pytest.mark.parametrize("port", [0, 18474])
def test_both_kubeconfigs_reach_the_server_if_all_share_127_0_0_1(port: int, home: Path) -> None:
    podwire = Podwire(home, f"p{os.getpid()}", builtin_kubectl=True)
    podwire.env |= {"PODWIRE_UNDERLAY": "shared", "KUBECONFIG": str(home / "config")}
    config = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
    file = home / "kind.yaml"
    file.write_text(yaml.safe_dump(config | {"networking": {"apiServerPort": port}}))

    def server(*options: str) -> str:
        done = podwire.subcommand("kind", "get", "kubeconfig", "--name", podwire.name, *options)
        return yaml.safe_load(done.out)["clusters"][0]["cluster"]["server"]

    podwire.subcommand("kind", "create", "cluster", "--name", podwire.name, "--config", str(file))
    try:
        host, _, host_port = server().removeprefix("https://").partition(":")
        assert ssl.get_server_certificate((host, int(host_port)), timeout=30)
        node = f"{podwire.name}-control-plane"
        assert podwire.node(node, "curl", "-sk", f"{server('--internal')}/livez").out == "ok"
    finally:
        podwire.podwire("down")


def test_an_unsupported_kind_setting_is_rejected_with_the_reason(home: Path) -> None:
    file = home / "kind.yaml"
    file.write_text(
        "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n"
        "nodes: [{extraMounts: [{hostPath: /a, containerPath: /b}]}]\n"
    )
    argv = [sys.executable, "-m", "podwire", "kind", "create", "cluster", "--config", str(file)]
    env = {**Podwire(home, "kind").env, "KUBECONFIG": str(home / "config")}
    done = subprocess.run(argv, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "nodes[0].extraMounts: pods cannot access host files" in done.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="is about clusters of root")
def test_root_without_mapped_unprivileged_ids_gets_an_explanation_when_loading_images(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("podwire.emulator.host.linux.root_ids.is_mapped", lambda *_: False)
    with pytest.raises(UsageError, match="as in a rootless container"):
        list(load_images(destination(tmp_path), ["me/app:1"]))
