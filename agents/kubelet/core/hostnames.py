"""A pod's hostname and its names in /etc/hosts (pure).

Source: k8s.io/kubernetes/pkg/kubelet (GeneratePodHostNameAndDomain, GetNodenameForKernel).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import PodSpec

# A pod's name may be longer than a DNS label; its hostname is then truncated.
MAX_LABEL_CHARS: Final = 63
# Linux's HOST_NAME_MAX.
MAX_HOSTNAME_CHARS: Final = 64


class HostnameTooLongError(PodwireError):
    """The fully qualified name of a pod does not fit into the kernel's hostname."""


def host_names(pod: PodSpec, cluster_domain: str) -> tuple[str, ...]:
    """Return the names of the pod's addresses; a fully qualified one comes before the short one."""
    if override := pod.obj["spec"].get("hostnameOverride"):
        return (override,)
    short = (pod.hostname or pod.name)[:MAX_LABEL_CHARS].rstrip("-.")
    if not pod.subdomain:
        return (short,)
    return (f"{short}.{pod.subdomain}.{pod.namespace}.svc.{cluster_domain}", short)


def kernel_hostname(pod: PodSpec, cluster_domain: str) -> str:
    """Return what ``hostname`` prints in a pod with its own network; HostnameTooLongError."""
    names = host_names(pod, cluster_domain)
    if not pod.obj["spec"].get("setHostnameAsFQDN"):
        return names[-1]
    full = names[0]
    if len(full) > MAX_HOSTNAME_CHARS:
        raise HostnameTooLongError(
            f"failed to construct FQDN from pod hostname and cluster domain, FQDN {full} is too "
            f"long ({MAX_HOSTNAME_CHARS} characters is the max, {len(full)} characters requested)"
        )
    return full
