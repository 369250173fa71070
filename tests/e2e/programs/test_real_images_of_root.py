"""Real images in a cluster started by root never have the rights of the host's root."""

from __future__ import annotations

import json
import os
import shutil
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.host.linux.root_ids import FIRST_ID, container_root
from tests.support.cluster.joined_programs import UserPodwire, skip_without_namespaces
from tests.support.harness import wait_for
from tests.support.programs.image_archives import BUSYBOX, busybox_layer, image, save_docker

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif(not container_root(), reason="needs root with unprivileged IDs to assign"),
    pytest.mark.skipif(shutil.which(BUSYBOX) is None, reason="busybox is not installed"),
]


def objects(shared: Path) -> list[dict[str, Any]]:
    volumes = {
        "secret": {"secret": {"secretName": "key", "defaultMode": 0o400}},
        "scratch": {"emptyDir": {}},
        "kept": {"persistentVolumeClaim": {"claimName": "kept"}},
        "host": {"hostPath": {"path": str(shared)}},
    }
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in volumes]
    first = "echo built-in | tee /scratch/a > /kept/a"
    main = "echo started > /dev/stdout; exec sleep 1000"
    spec = {
        "terminationGracePeriodSeconds": 0,
        "shareProcessNamespace": True,
        "volumes": [{"name": name, **source} for name, source in volumes.items()],
        "initContainers": [
            {"name": "first", "image": "busybox", "command": ["sh", "-c", first],
             "volumeMounts": mounts[1:3]},
        ],
        "containers": [
            {"name": "main", "image": "tools:1", "command": ["sh", "-c", main],
             "volumeMounts": mounts, "securityContext": {"privileged": True}},
        ],
    }  # fmt: skip
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    return [
        {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, **fields}
        for kind, name, fields in (
            ("Secret", "key", {"stringData": {"key": "hidden\n"}}),
            ("PersistentVolumeClaim", "kept", {"spec": claim}),
            ("Pod", "app", {"spec": spec}),
        )
    ]


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[UserPodwire]:
    """A cluster whose home only root can enter, like /root, with a privileged pod."""
    skip_without_namespaces()
    folder = home / "private"
    folder.mkdir(mode=0o700)
    shared = folder / "shared"
    (shared / "open").mkdir(parents=True)
    (shared / "open").chmod(0o777)
    (shared / "private").write_text("only for root and its group")
    (shared / "private").chmod(0o660)
    podwire = UserPodwire(folder, f"r{os.getpid()}", None)
    archive = save_docker(folder / "tools.tar", "tools:1", image((busybox_layer(),), {}))
    podwire.run([podwire.python, "-m", "podwire", "images", "load", str(archive)])
    images = json.dumps({"source": "local", "hostPaths": [str(shared)]})
    podwire.podwire("up", "--nodes=1", "--no-dns", "--detach", "--with-parent", "--images", images)
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        manifest = {"apiVersion": "v1", "kind": "List", "items": objects(shared)}
        podwire.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))
        podwire.kubectl("wait", "--for=condition=Ready", "pod/app", "--timeout=60s")
        yield podwire
    finally:
        podwire.podwire("down")


def shell(cluster: UserPodwire, script: str) -> list[str]:
    words = ("exec", "app", "-c", "main", "--", "sh", "-c", f"exec 2>&1; {script}")
    return cluster.kubectl(*words, check=False).out.splitlines()


def test_the_container_uses_its_files_volumes_and_streams(cluster: UserPodwire) -> None:
    script = (
        "id -u; echo real | busybox tee -a /scratch/a /kept/a /etc/hosts /etc/passwd >/dev/stdout; "
        "cat /secret/key /scratch/a /kept/a"
    )
    assert shell(cluster, script) == ["0", "real", "hidden", *("built-in", "real") * 2]
    wait_for("the log", lambda: cluster.kubectl("logs", "app", "-c", "main").out == "started\n")


def test_the_container_is_unprivileged_on_the_host(cluster: UserPodwire) -> None:
    script = (
        "cat /host/private; touch /host/new; busybox chmod 777 /host/private; touch /host/open/mine"
    )
    errors = [line.rpartition(": ")[2] for line in shell(cluster, script)]
    assert errors == ["Permission denied", "Permission denied", "Operation not permitted"]
    created = (cluster.home / "shared/open/mine").stat()
    assert (created.st_uid, created.st_gid) == (FIRST_ID, FIRST_ID)
    # An ID that the namespace does not map, such as the host's root, would appear as 65534.
    ids = shell(cluster, "grep -hE '^(Uid|Gid|Groups):' /proc/[0-9]*/status")
    assert {each for line in ids for each in line.split()[1:]} == {"0"}
    assert shell(cluster, "cat /proc/self/uid_map")[0].split() == ["0", "1", "65536"]
    layers = cluster.home.glob(".images/layers-*/**/*")
    assert {each.lstat().st_uid >= FIRST_ID for each in layers} == {True}


@pytest.mark.skipif(shutil.which("setpriv") is None, reason="setpriv is not installed")
def test_root_joins_a_pod_without_cap_sys_admin_as_in_docker(cluster: UserPodwire) -> None:
    words = cluster.words("join", "app", "--", "sh", "-c", "id -u; hostname")
    assert cluster.run(["setpriv", "--bounding-set=-sys_admin", *words]).out == "0\napp\n"
