"""The files that the real control plane's programs read, besides the cluster's credentials."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.config import alias_groups
from podwire.agents.apiserver.upstream.egress import EgressSockets
from podwire.agents.apiserver.upstream.extensions.core import audit
from podwire.cluster.state.credentials import (
    ACCOUNT_KEY,
    CONTROLLERS,
    KUBELET_CLIENT,
    SCHEDULER,
)
from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.cluster.state.pki import CertificateFiles
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    import socket
    from collections.abc import Mapping
    from pathlib import Path

    from podwire.agents.apiserver.config import StorageRoot
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.state.credentials import Credentials

_CONFIG_VERSION: Final = "apiserver.config.k8s.io/v1"


class Listeners(NamedTuple):
    """The sockets of the servers that the API server calls; its files have their addresses."""

    tokens: socket.socket
    extensions: socket.socket


@dataclass(frozen=True, slots=True)
class Files:
    """The files' paths, in the credentials' directory, which only the cluster's user can read."""

    credentials: Credentials

    @property
    def account_key(self) -> Path:
        """The key that signs the tokens of service accounts."""
        return self.credentials.directory / ACCOUNT_KEY

    @property
    def token_webhook(self) -> Path:
        """The kubeconfig with which the API server reaches ``token_webhook.py``."""
        return self.credentials.directory / "token-webhook.kubeconfig"

    @property
    def kubelet_client(self) -> CertificateFiles:
        """The certificate that the API server presents to kubelets."""
        stem = self.credentials.directory / KUBELET_CLIENT
        return CertificateFiles(stem.with_suffix(".crt"), stem.with_suffix(".key"))

    @property
    def egress_selector(self) -> Path:
        """The configuration that sends the API server's connections to ``egress.py``."""
        return self.credentials.directory / "egress-selector.json"

    @property
    def admission_config(self) -> Path:
        """The API server's AdmissionConfiguration, which names ``webhook_credentials``."""
        return self.credentials.directory / "admission.json"

    @property
    def webhook_credentials(self) -> Path:
        """The kubeconfig with the API server's certificate for Podwire's admission webhook."""
        return self.credentials.directory / "admission-webhook.kubeconfig"

    @property
    def audit_policy(self) -> Path:
        """The policy that selects the requests for the journal of changes."""
        return self.credentials.directory / "audit-policy.json"

    @property
    def audit_webhook(self) -> Path:
        """The kubeconfig with which the API server reaches that journal."""
        return self.credentials.directory / "audit-webhook.kubeconfig"

    @property
    def volume_plugins(self) -> Path:
        """An empty directory; by default, the controller manager would create one in /usr."""
        return self.credentials.directory / "volume-plugins"


def write_files(plan: ClusterPlan, credentials: Credentials, listeners: Listeners) -> Files:
    """Write the files for this start."""
    files = Files(credentials)
    for user in (CONTROLLERS, SCHEDULER):
        text = render_kubeconfig(
            cluster=plan.spec.name,
            server=plan.server,
            ca=credentials.ca,
            token=credentials.token(user),
        )
        replace_file(credentials.kubeconfig(user), text.encode())
    url = f"https://{_address_of(listeners.tokens)}"
    text = render_kubeconfig(cluster=plan.spec.name, server=url, ca=credentials.ca)
    replace_file(files.token_webhook, text.encode())
    address = _address_of(listeners.extensions)
    _write_admission_config(files, address)
    _write_audit_config(files, address, plan.spec.network.control_plane().storage_roots)
    selector = egress_sockets(plan).selector_configuration()
    replace_file(files.egress_selector, json.dumps(selector, ensure_ascii=False).encode())
    return files


def egress_sockets(plan: ClusterPlan) -> EgressSockets:
    """Return the sockets of the API server's egress proxy."""
    return EgressSockets.in_directory(plan.api_socket.parent)


def _address_of(listener: socket.socket) -> str:
    host, port = listener.getsockname()[:2]
    return join_host_port(host, port)


def _write_audit_config(files: Files, address: str, roots: Mapping[str, StorageRoot]) -> None:
    """Have the API server report users' writes; the extensions see those of their own groups."""
    policy = audit.policy((*roots, *alias_groups(roots)))
    replace_file(files.audit_policy, json.dumps(policy).encode())
    credentials = files.credentials
    text = render_kubeconfig(
        cluster="journal",
        server=f"https://{address}{audit.PATH}",
        ca=credentials.ca,
        client=credentials.front_proxy,
    )
    replace_file(files.audit_webhook, text.encode())


def _write_admission_config(files: Files, address: str) -> None:
    """Have the API server show the front proxy's certificate to this webhook, and to no other."""
    certificate = files.credentials.front_proxy
    user = {"client-certificate": str(certificate.cert), "client-key": str(certificate.key)}
    kubeconfig = {"apiVersion": "v1", "kind": "Config", "users": [{"name": address, "user": user}]}
    replace_file(files.webhook_credentials, json.dumps(kubeconfig).encode())
    plugin = {
        "name": "ValidatingAdmissionWebhook",
        "configuration": {
            "apiVersion": _CONFIG_VERSION,
            "kind": "WebhookAdmissionConfiguration",
            "kubeConfigFile": str(files.webhook_credentials),
        },
    }
    config = {"apiVersion": _CONFIG_VERSION, "kind": "AdmissionConfiguration", "plugins": [plugin]}
    replace_file(files.admission_config, json.dumps(config).encode())
