"""Writes the kubeconfig with which kubectl reaches the cluster.

Each start writes two; importing a YAML library would take longer than creating all certificates.
``kube/client/standard_kubeconfig.py`` reads the same layout.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING

from podwire.emulator.kube.manifests.writer.inline import Unquoted, inline_yaml

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.state.pki import CertificateFiles


def render_kubeconfig(
    *,
    cluster: str,
    server: str,
    ca: Path | bytes,
    client: CertificateFiles | None = None,
    token: str | None = None,
) -> str:
    """Return the YAML of a kubeconfig with embedded certificates."""

    def embed(pem: Path | bytes) -> str:
        return base64.b64encode(pem if isinstance(pem, bytes) else pem.read_bytes()).decode()

    user = {}
    if client is not None:
        user["client-certificate-data"] = embed(client.cert)
        user["client-key-data"] = embed(client.key)
    if token is not None:
        user["token"] = _scalar(token)
    fields = "".join(f"\n    {key}: {value}" for key, value in user.items()) or " {}"
    name, admin = _scalar(cluster), _scalar(f"{cluster}-admin")
    return f"""\
apiVersion: v1
kind: Config
clusters:
- name: {name}
  cluster:
    server: {_scalar(server)}
    certificate-authority-data: {embed(ca)}
users:
- name: {admin}
  user:{fields}
contexts:
- name: {name}
  context:
    cluster: {name}
    user: {admin}
current-context: {name}
"""


def _scalar(text: str) -> str:
    return inline_yaml(text, Unquoted.NAMES_AND_URLS)
