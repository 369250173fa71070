"""In-cluster API server access, from environment variables and the service account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

ACCOUNT: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
ACCOUNT_FILES: Final = ("token", "ca.crt", "namespace")


class NotInClusterError(PodwireError):
    """The pod has no service account; the message is that of client-go."""


def in_cluster_client(ctx: ContainerContext, user_agent: str, *, tls: bool = True) -> RestClient:
    """A client over the pod's own network; raises NotInClusterError."""
    host, port = (ctx.env.get(f"KUBERNETES_SERVICE_{each}", "") for each in ("HOST", "PORT"))
    if not host or not port:
        raise NotInClusterError(
            "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and "
            "KUBERNETES_SERVICE_PORT must be defined"
        )
    texts = []
    for name in ("token", "ca.crt"):
        try:
            texts.append(ctx.files.read(f"{ACCOUNT}/{name}").decode("utf-8", "replace"))
        except OSError:
            raise NotInClusterError(f"open {ACCOUNT}/{name}: no such file or directory") from None
    # A simulated cluster has no certificate authority.
    scheme = "https" if tls and texts[1].strip() else "http"
    config = KubeConfig(
        f"{scheme}://{join_host_port(host, port)}", token=texts[0].strip(), ca_pem=texts[1]
    )

    def read_token() -> str:
        try:
            return ctx.files.read(f"{ACCOUNT}/token").decode("utf-8", "replace").strip()
        except OSError:
            return config.token

    return RestClient(
        config, rng=ctx.rng, network=ctx.network, user_agent=user_agent, read_token=read_token
    )
