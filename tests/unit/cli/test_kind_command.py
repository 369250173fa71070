"""``podwire kind`` touches only its own clusters, and only its own entries of a kubeconfig."""

from __future__ import annotations

import argparse
import base64
import datetime
import os
import shutil
import stat
from typing import TYPE_CHECKING

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from podwire.cli import kind
from podwire.cli.kind.images import KIND_IMAGES
from podwire.cli.lifecycle import launcher
from podwire.cluster.spec.kind_origin import LOCAL_IMAGES, marker
from podwire.cluster.spec.request import Record, Request
from podwire.cluster.state.credentials import ADMIN, Credentials
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory, image_directory
from podwire.cluster.state.stored import write_record
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.tls.certificates import new_certificate
from podwire.emulator.host.oci.loading import load
from podwire.emulator.host.oci.node_images import node_names
from podwire.emulator.host.oci.store import ImageStore
from podwire.emulator.userland.images.table import image_modules
from podwire.emulator.userland.workloads.registry import ImageNotFoundError
from podwire.emulator.userland.workloads.stored_images import KindRegistry
from tests.support.programs.image_archives import entry, image, pack, save_docker

if TYPE_CHECKING:
    from pathlib import Path

# What 'podwire kind' stored before it wrote a marker, and what 'podwire up' offered for pasting.
UNMARKED = """\
apiVersion: podwire.dev/v1alpha1
kind: Cluster
name: a
network: {type: flannel, podCIDR: 10.244.0.0/16, backend: host-gw}
serviceCIDR: 10.96.0.0/16
nodes:
- name: a-control-plane
  labels: {node-role.kubernetes.io/control-plane: ''}
"""
NOW = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
MINE = "apiVersion: v1\nkind: Config\nusers: [{name: mine, user: {}}]  # keep me\n"


@pytest.fixture(autouse=True)
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    monkeypatch.delenv("KIND_CLUSTER_NAME", raising=False)
    return tmp_path / "config"


def run(*words: object) -> int:
    parser = argparse.ArgumentParser()
    kind.add_arguments(parser)
    return kind.run(parser.parse_args([str(word) for word in words]))


def kubeconfig_text(name: str, authority: str) -> str:
    cluster = {"server": "https://127.0.0.1:1", "certificate-authority-data": authority}
    lists = {"clusters": {"cluster": cluster}, "users": {"user": {}}, "contexts": {"context": {}}}
    return yaml.safe_dump({key: [{"name": name, **body}] for key, body in lists.items()})


def stopped(name: str, text: str | None) -> Path:
    """Store a stopped cluster; returns a file of its database."""
    directory = cluster_directory(name)
    for folder in ("etcd", "pki", "logs"):
        (directory / folder).mkdir(parents=True)
    write_record(directory, Record(Request(text), 1))
    (directory.parent / f".{name}.lock").touch()
    made = Credentials.make(
        directory / "pki",
        cluster=name,
        server="https://127.0.0.1:1",
        api_names=["a"],
        kubelet_hosts=["a"],
        now=NOW,
    )
    (directory / "kubeconfig").write_text(made.kubeconfig(ADMIN).read_text())
    (directory / "etcd" / "log").write_text("data")
    return directory / "etcd" / "log"


def entries(path: Path) -> list[str]:
    return [each["name"] for each in yaml.safe_load(path.read_text())["users"]]


def test_only_its_own_clusters_are_listed_and_deleted(capsys: pytest.CaptureFixture[str]) -> None:
    ours, other, aside = stopped("a", marker("a")), stopped("b", None), stopped("c", marker("a"))
    run("get", "clusters")
    assert capsys.readouterr().out == "a\n"
    run("delete", "cluster", "--name", "b")
    assert "not created by 'podwire kind'" in capsys.readouterr().err
    run("delete", "clusters", "b", "../home/b", "")
    run("delete", "clusters", "--all")
    assert (ours.exists(), other.exists(), aside.exists()) == (False, True, True)


@pytest.mark.parametrize(
    "verb", ["get kubeconfig", "export kubeconfig", "export logs", "load docker-image nginx"]
)
def test_other_subcommands_do_not_see_other_clusters(verb: str) -> None:
    stopped("b", None)
    with pytest.raises(UsageError, match="not created by 'podwire kind'"):
        run(*verb.split(), "--name", "b")


@pytest.mark.parametrize(
    ("text", "authority", "is_ours"),
    [
        (LOCAL_IMAGES + UNMARKED, None, True),
        (UNMARKED, "its CA", True),
        (UNMARKED, "the CA of an earlier cluster", False),
        (UNMARKED, None, False),
        (LOCAL_IMAGES + "name: a\n", "its CA", False),
    ],
)
def test_clusters_of_the_version_without_a_marker(
    config: Path, text: str, authority: str | None, is_ours: bool
) -> None:
    data = stopped("a", text)
    if authority == "its CA":
        (own,) = yaml.safe_load((cluster_directory("a") / "kubeconfig").read_text())["clusters"]
        authority = own["cluster"]["certificate-authority-data"]
    if authority:
        config.write_text(kubeconfig_text("kind-a", authority))
    run("delete", "clusters", "--all")
    assert data.exists() != is_ours


@pytest.mark.parametrize("text", [None, marker("a")])
def test_a_stopped_cluster_is_never_replaced(text: str | None) -> None:
    data = stopped("a", text)
    with pytest.raises(PodwireError, match=r"already exist.*podwire start --name a"):
        run("create", "cluster", "--name", "a")
    assert data.read_text() == "data"


@pytest.mark.parametrize("is_dangling", [False, True])
def test_a_link_stays_a_link(config: Path, is_dangling: bool) -> None:
    stopped("a", marker("a"))
    real = config.with_name("real")
    config.symlink_to(real)
    if not is_dangling:
        real.write_text(MINE)
        real.chmod(0o640)
    others = [] if is_dangling else ["mine"]
    for _ in range(2):
        run("export", "kubeconfig", "--name", "a")
    assert entries(real) == [*others, "kind-a"]
    run("delete", "cluster", "--name", "a")
    assert (config.is_symlink(), entries(real)) == (True, others)
    assert stat.S_IMODE(real.stat().st_mode) == 0o600


def test_a_pipe_is_written_and_not_read(config: Path) -> None:
    stopped("a", marker("a"))
    os.mkfifo(config)
    with open(os.open(config, os.O_RDONLY | os.O_NONBLOCK)) as reader:
        run("export", "kubeconfig", "--name", "a")
        assert "current-context: kind-a" in reader.read()
    run("delete", "cluster", "--name", "a")
    assert config.is_fifo()


def test_standard_output_is_appended_to(capfd: pytest.CaptureFixture[str]) -> None:
    stopped("a", marker("a"))
    os.write(1, b"earlier output\n")
    run("-q", "export", "kubeconfig", "--name", "a", "--kubeconfig", "/dev/stdout")
    out, err = capfd.readouterr()
    assert (out.startswith("earlier output\napiVersion: v1\n"), err) == (True, "")


def test_a_list_of_kubeconfigs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stopped("a", marker("a"))
    first, second, third, last = files = [tmp_path / name for name in "1234"]
    monkeypatch.setenv("KUBECONFIG", os.pathsep.join(["", *map(str, files)]))
    run("export", "kubeconfig", "--name", "a")
    second.write_text(MINE)
    third.write_text(MINE)
    run("export", "kubeconfig", "--name", "a")
    assert (entries(second), entries(last)) == (["mine", "kind-a"], ["kind-a"])
    run("delete", "cluster", "--name", "a")
    assert (entries(second), entries(last)) == (["mine"], [])
    assert (first.exists(), third.read_text()) == (False, MINE)


@pytest.mark.parametrize(
    "text",
    [
        *("my notes\n", "- a\n", "users: 3\n", "users: [a]\n", "a: [\n", "# replicas: 3\n"),
        "apiVersion: apps/v1\nkind: Deployment\n",
        "apiVersion: v1\nkind: Service\n",
        "apiVersion: skaffold/v4\nkind: Config\n",
        "apiVersion: v1\nname: chart\n",
        "replicas: 3\n",
        "users: []\n",
        "users: [{name: bob, password: x}]\n",
    ],
)
def test_a_file_that_is_no_kubeconfig_is_kept(config: Path, text: str) -> None:
    stopped("a", marker("a"))
    config.write_text(text)
    for words in ("export kubeconfig --name a", "create cluster --name b"):
        with pytest.raises(PodwireError, match="a kubeconfig"):
            run(*words.split())
    assert (config.read_text(), cluster_directory("b").exists()) == (text, False)


def test_options_are_checked_as_kind_does(capsys: pytest.CaptureFixture[str]) -> None:
    stopped("a", marker("a"))
    with pytest.raises(UsageError, match="no cluster names"):
        run("delete", "clusters")
    with pytest.raises(UsageError, match='unknown node: "x"'):
        run("load", "docker-image", "nginx", "--name", "a", "--nodes", "node-0,x")
    with pytest.raises(SystemExit):
        run("create", "cluster", "--wait", "60")
    assert "not a duration" in capsys.readouterr().err


def real_kind_entries() -> str:
    """Entries like kubeadm's, with the key type that is closest to Podwire's."""
    key, issuer = ec.generate_private_key(ec.SECP256R1()), "CN=kubernetes"

    def certificate(subject: str) -> str:
        names = map(x509.Name.from_rfc4514_string, (subject, issuer))
        builder = new_certificate(next(names), next(names), key.public_key(), NOW)
        limit = x509.BasicConstraints(ca=subject == issuer, path_length=None)
        signed = builder.add_extension(limit, critical=True).sign(key, hashes.SHA256())
        return base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()

    document = yaml.safe_load(kubeconfig_text("kind-a", certificate(issuer)))
    admin = certificate("CN=kubernetes-admin,O=system:masters")
    document["users"][0]["user"] = {"client-certificate-data": admin}
    document["contexts"][0]["context"] = {"cluster": "kind-a", "user": "kind-a"}
    return yaml.safe_dump({**document, "current-context": "kind-a"})


def test_the_entries_of_real_kind_are_kept(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config.write_text(text := real_kind_entries())
    run("delete", "cluster", "--name", "a")
    assert "Podwire did not write them" in capsys.readouterr().err
    with pytest.raises(PodwireError, match="config delete-context kind-a"):
        run("create", "cluster", "--name", "a")
    data = stopped("a", marker("a"))
    with pytest.raises(PodwireError, match="Podwire did not write"):
        run("export", "kubeconfig", "--name", "a")
    run("delete", "clusters", "--all")
    assert (config.read_text(), data.exists()) == (text, False)


@pytest.mark.parametrize("is_edited", [False, True])
def test_stale_entries_are_replaced_and_removed(config: Path, is_edited: bool) -> None:
    for _ in range(2):
        stopped("a", marker("a"))
        run("export", "kubeconfig", "--name", "a")
        shutil.rmtree(cluster_directory("a"))
        document = yaml.safe_load(config.read_text())
        if is_edited:
            document["clusters"][0]["cluster"] = {"insecure-skip-tls-verify": True}
            document["contexts"][0]["context"].update(user="alice", namespace="dev")
            config.write_text(yaml.safe_dump(document))
    run("delete", "cluster", "--name", "a")
    document = yaml.safe_load(config.read_text())
    assert not any(document[key] for key in ("clusters", "contexts", "users", "current-context"))


def test_logs_are_exported_only_into_the_directory(tmp_path: Path) -> None:
    stopped("a", marker("a"))
    logs, folder, outside = cluster_directory("a") / "logs", tmp_path / "out", tmp_path / "notes"
    (logs / "etcd.log").write_text("log")
    outside.write_text("mine")
    folder.mkdir()
    folder.chmod(0o751)
    copy = folder / "etcd.log"
    copy.symlink_to(outside)
    with pytest.raises(PodwireError, match=r"etcd\.log is a symbolic link"):
        run("export", "logs", folder, "--name", "a")
    copy.unlink()
    copy.hardlink_to(outside)
    run("export", "logs", folder, "--name", "a")
    assert (copy.read_text(), outside.read_text()) == ("log", "mine")
    assert stat.S_IMODE(folder.stat().st_mode) == 0o751
    with pytest.raises(PodwireError, match="the cluster's log directory"):
        run("export", "logs", logs, "--name", "a")


@pytest.fixture
def archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An archive of myapp:latest, for an ordinary user without Docker or subordinate IDs."""
    monkeypatch.setattr("podwire.cli.kind.images.can_be_real", lambda: True)
    monkeypatch.setattr("podwire.emulator.host.oci.store.has_other_users", lambda: False)
    monkeypatch.setattr("podwire.emulator.host.oci.store.container_root", int)
    monkeypatch.setattr("podwire.emulator.host.oci.engines.engines", list)
    return save_docker(tmp_path / "a.tar", "myapp:latest", image((pack((entry("a"),)),), {}))


def registry(cluster: str, node: str) -> KindRegistry:
    names = node_names(cluster_directory(cluster), node)
    return KindRegistry(image_modules(), ImageStore(image_directory(), names=names))


def nodes_with_image(cluster: str) -> list[str]:
    return [node for node in "xyz" if registry(cluster, node).present("myapp", None)]


def stopped_with_images(name: str) -> None:
    stopped(name, f"{marker(name)}{KIND_IMAGES}nodes: [{{name: x}}, {{name: y}}, {{name: z}}]\n")


def test_an_image_is_loaded_only_into_the_named_nodes(archive: Path) -> None:
    for name in "abc":
        stopped_with_images(name)
    run("load", "image-archive", archive, "--name", "a")
    run("load", "image-archive", archive, "--name", "b", "--nodes", "y,z")
    assert [nodes_with_image(name) for name in "abc"] == [["x", "y", "z"], ["y", "z"], []]
    store = ImageStore(image_directory())
    assert store.images() == []
    run("delete", "cluster", "--name", "a")
    assert len([*store.layers.iterdir()]) == 1
    run("delete", "cluster", "--name", "b")
    assert [*store.layers.iterdir()] == []
    stopped_with_images("a")
    assert nodes_with_image("a") == []


def test_an_image_of_the_user_must_be_loaded_and_outlives_its_removal(archive: Path) -> None:
    stopped_with_images("a")
    store = ImageStore(image_directory())
    (loaded,) = load(store, archive)
    assert nodes_with_image("a") == []
    run("load", "docker-image", "myapp", "--name", "a")
    store.remove(loaded.reference)
    assert nodes_with_image("a") == ["x", "y", "z"]
    assert store.layer(loaded.config.layers[0]).is_dir()


def test_a_pull_ignores_loaded_images(archive: Path) -> None:
    stopped_with_images("a")
    run("load", "image-archive", archive, "--name", "a")
    with pytest.raises(ImageNotFoundError, match=r"pull access denied.*set imagePullPolicy"):
        registry("a", "x").resolve("myapp")
    with pytest.raises(ImageNotFoundError) as error:
        registry("a", "x").resolve("other")
    assert "'podwire kind load' adds" in error.value.remedy


def test_a_cluster_of_an_earlier_version_uses_the_images_of_the_user(
    archive: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stopped("a", f"{LOCAL_IMAGES}{UNMARKED}- name: a-worker\n")
    run("load", "image-archive", archive, "--name", "a", "--nodes", "a-worker")
    assert "--nodes: not emulated" in capsys.readouterr().err
    assert len(ImageStore(image_directory()).images()) == 1


@pytest.mark.parametrize(
    ("stored", "wanted", "notice"),
    [
        (LOCAL_IMAGES + UNMARKED, UNMARKED + "rbac: false\n", "no longer lists"),
        (marker("a") + UNMARKED, UNMARKED, "no longer lists"),
        (marker("a") + UNMARKED, marker("a") + UNMARKED, None),
        (UNMARKED, UNMARKED, None),
    ],
)
def test_up_reports_that_it_takes_a_cluster_from_kind(
    stored: str, wanted: str, notice: str | None
) -> None:
    stopped("a", stored)
    directory, request = ClusterDirectory("a"), Request(wanted)
    directory.lock()
    try:
        _, said = launcher.open_for(directory, request, request.spec(), fresh=False)
    finally:
        directory.leave()
    assert notice in said if notice else "podwire kind" not in said
