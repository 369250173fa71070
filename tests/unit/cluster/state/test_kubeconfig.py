"""The kubeconfig that is written without a library for YAML."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.cluster.state.pki import CertificateFiles
from podwire.emulator.kube.client.standard_kubeconfig import read_standard

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.parametrize("name", ["podwire", "test-1a2b", "a", "true", "No", "123", "1e5", "0x1f"])
def test_readers_of_yaml_find_every_name_and_token_as_a_string(tmp_path: Path, name: str) -> None:
    ca, cert, key = (tmp_path / each for each in ("ca", "cert", "key"))
    for path in (ca, cert, key):
        path.write_text(f"-----BEGIN {path.name}-----")
    text = render_kubeconfig(
        cluster=name,
        server="https://127.32.0.101:6443",
        ca=ca,
        client=CertificateFiles(cert, key),
        token=name,
    )
    found = yaml.safe_load(text)
    context = found["contexts"][0]
    assert found["current-context"] == context["name"] == found["clusters"][0]["name"] == name
    assert context["context"] == {"cluster": name, "user": f"{name}-admin"}
    user = found["users"][0]
    assert user["name"] == f"{name}-admin"
    assert user["user"]["token"] == name
    for field, path in (("certificate", cert), ("key", key)):
        data = user["user"][f"client-{field}-data"]
        assert base64.b64decode(data) == path.read_bytes()
    cluster = found["clusters"][0]["cluster"]
    assert cluster["server"] == "https://127.32.0.101:6443"
    assert base64.b64decode(cluster["certificate-authority-data"]) == ca.read_bytes()


def test_a_user_without_credentials_is_an_empty_mapping(tmp_path: Path) -> None:
    (tmp_path / "ca").write_text("-----BEGIN ca-----")
    text = render_kubeconfig(cluster="one", server="http://127.0.0.1:1", ca=tmp_path / "ca")
    assert yaml.safe_load(text)["users"] == [{"name": "one-admin", "user": {}}]


def admin_kubeconfig(folder: Path, token: str) -> str:
    pem = folder / "pem"
    pem.write_text("-----BEGIN ~~~ ???-----")
    client = CertificateFiles(pem, pem)
    server = "https://127.32.0.101:6443"
    return render_kubeconfig(cluster="one", server=server, ca=pem, client=client, token=token)


@pytest.mark.parametrize("token", ["ab12", "12ab", "1234"])
def test_what_was_written_is_read_without_a_yaml_parser(tmp_path: Path, token: str) -> None:
    text = admin_kubeconfig(tmp_path, token)
    assert read_standard(text) == yaml.safe_load(text)


@given(
    old=st.sampled_from(["one", "one-admin", "ab12", "6443", "\nusers:", "context: one\n"]),
    new=st.text("aeNno01.:-_=+/#\"' \n", max_size=6),
    count=st.sampled_from([1, -1]),
)
@example(old="ab12", new="No", count=1)
@example(old="ab12", new="ab:", count=1)
@example(old="ab12", new="012", count=1)
@example(old="one", new="other", count=1)
def test_an_edited_kubeconfig_is_read_as_yaml_does_or_not_at_all(
    tmp_path_factory: pytest.TempPathFactory, old: str, new: str, count: int
) -> None:
    text = admin_kubeconfig(tmp_path_factory.getbasetemp(), "ab12").replace(old, new, count)
    document = read_standard(text)
    assert document is None or document == yaml.safe_load(text)
