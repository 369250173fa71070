"""A pod's sandbox: its network namespace, address and hostname, /etc/hosts and resolv.conf."""

from __future__ import annotations

import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from podwire.agents.kubelet.core.hostnames import host_names, kernel_hostname
from podwire.agents.kubelet.core.sysctls import apply_sysctls
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.disk_errors import message_on_machine
from podwire.emulator.kube.client.bandwidth import rates_of
from podwire.emulator.kube.client.meta import annotations_of
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.stack.baseline import baseline_of
from podwire.emulator.net.stack.devices.rate_limits import limit_rates
from podwire.emulator.net.stack.sock.call_log import CallLog

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.emulator.host.control.node_state import Listener
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.userland.dns.core.versions import Replica


class PodAttachment(Protocol):
    """The result of the network plugin for a pod; it may also have ``ips`` and ``warnings``."""

    @property
    def ip(self) -> str: ...


class PodNetwork(Protocol):
    """The interface of network plugins.

    Errors are PodwireErrors.  Adding a sandbox twice, or deleting an unknown one, succeeds.
    """

    @property
    def plugin_type(self) -> str:
        """The plugin's name, for error messages in events."""

    def ready(self) -> str | None:
        """None when pods can be added, else the message of the container runtime."""

    async def add(self, container_id: str, netns: str, pod: PodSpec) -> PodAttachment: ...

    async def delete(self, container_id: str, netns: str) -> None: ...

    async def collect(self, live: list[str]) -> tuple[str, ...]:
        """Clean up sandboxes that are not in ``live``; returns their IDs."""


def complaint_of(plugin: PodNetwork, config: KubeletConfig) -> str | None:
    """Why the plugin cannot add pods now; None if it can.

    It reads files, which may be invalid or unreadable.  That only makes the node NotReady.
    """
    try:
        return plugin.ready()
    except (PodwireError, OSError) as error:
        return f"cni config cannot be read: {message_on_machine(error, config.state_dir)}"


def config_error_of(plugin: PodNetwork, config: KubeletConfig) -> str | None:
    """Return the error of a damaged file; None also if the plugin is only waiting."""
    try:
        plugin.ready()
    except (PodwireError, OSError) as error:
        return message_on_machine(error, config.state_dir)
    return None


@dataclass(slots=True)
class Sandbox:
    """The sandbox of one pod; ``netns`` is empty for pods with hostNetwork."""

    sandbox_id: str
    netns: str
    ns: NetNs
    network: StackNetwork
    hostname: str
    # The pod's addresses, at most one per family; the primary address is first.
    ips: tuple[str, ...]
    # The process that keeps the namespace, in the node's table.
    pid: int = 0
    # About sysctls of the pod that have no effect.
    warnings: tuple[str, ...] = ()
    # About a CNI configuration or result that a real node would treat differently.
    cni_warnings: tuple[str, ...] = field(default=(), kw_only=True)
    # The last name server that ran in the pod, if any.
    name_servers: list[Callable[[], Replica]] = field(default_factory=list)
    # By the names of the containers that have run in it.
    call_logs: dict[str, CallLog] = field(default_factory=dict)
    # The listeners at the time when a probe last killed a container, by that container's name.
    last_listeners: dict[str, list[Listener]] = field(default_factory=dict)

    @property
    def ip(self) -> str:
        """The pod's primary address."""
        return self.ips[0]

    def addresses(self) -> tuple[str, ...]:
        """All addresses of the namespace, loopback first."""
        return self.network.addresses()


def network_of(sandbox: Sandbox, container: str) -> StackNetwork:
    """Return the network for a run of a container, which records its calls."""
    network = copy.copy(sandbox.network)
    network.call_log = sandbox.call_logs.setdefault(container, CallLog(network.loop.time))
    return network


def calls_of(sandbox: Sandbox, container: str) -> list[CallLog]:
    """Return the log of a container's calls, and that of the pod's real programs."""
    real_calls = sandbox.ns.sockets.real_calls if sandbox.netns else None
    return [log for log in (sandbox.call_logs.get(container), real_calls) if log is not None]


async def create_sandbox(
    pod: PodSpec,
    config: KubeletConfig,
    kernel: Kernel,
    plugin: PodNetwork,
    root_network: StackNetwork,
    sandbox_id: str,
) -> Sandbox:
    """Create the network namespace and call the plugin; a PodwireError leaves nothing behind."""
    if pod.host_network:
        host_name = config.host_name or config.node_name
        warnings = tuple(apply_sysctls(pod, kernel.root))
        return Sandbox(
            sandbox_id,
            "",
            kernel.root,
            root_network,
            host_name,
            config.node_ips,
            warnings=warnings,
        )
    hostname = kernel_hostname(pod, config.cluster_domain)
    rates = rates_of(annotations_of(pod.obj))
    netns = f"cni-{sandbox_id}"
    ns = kernel.netns_add(netns)
    try:
        ns.link_set("lo", up=True)
        warnings = tuple(apply_sysctls(pod, ns))
        attachment = await plugin.add(sandbox_id, netns, pod)
        try:
            limit_rates(ns.devices.get("eth0"), *rates)
        except UsageError:
            await plugin.delete(sandbox_id, netns)
            raise
    except BaseException:
        kernel.netns_del(netns)
        raise
    ns.baseline = baseline_of(ns)
    ips = _pod_ips(attachment, config.node_ip)
    hosts = {name: list(ips) for name in host_names(pod, config.cluster_domain)}
    for alias in pod.host_aliases:
        for name in alias.get("hostnames") or ():
            hosts.setdefault(name, []).append(alias["ip"])
    return Sandbox(
        sandbox_id,
        netns,
        ns,
        StackNetwork(ns, hosts=hosts),
        hostname,
        ips,
        warnings=warnings,
        cni_warnings=getattr(attachment, "warnings", ()),
    )


def _pod_ips(attachment: PodAttachment, node_ip: str) -> tuple[str, ...]:
    """Return the plugin's addresses, beginning with that of the node's primary family."""
    found: tuple[str, ...] = getattr(attachment, "ips", ()) or (attachment.ip,)
    return tuple(sorted(found, key=lambda ip: (":" in ip) != (":" in node_ip)))


async def delete_sandbox(sandbox: Sandbox, kernel: Kernel, plugin: PodNetwork) -> None:
    """Call the plugin and delete the namespace; it is no error if parts do not exist."""
    if not sandbox.netns:
        return
    await plugin.delete(sandbox.sandbox_id, sandbox.netns)
    if sandbox.netns in kernel.netns_names():
        kernel.netns_del(sandbox.netns)


def hosts_file(pod: PodSpec, sandbox: Sandbox, config: KubeletConfig) -> bytes:
    """/etc/hosts as the kubelet manages it (kubelet_pods.go, ensureHostsFile)."""
    if pod.host_network:
        header = "# Kubernetes-managed hosts file (host network)."
        return _with_aliases([header, *config.read_hosts().splitlines()], pod)
    lines = [
        "# Kubernetes-managed hosts file.",
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        "fe00::0\tip6-localnet",
        "fe00::0\tip6-mcastprefix",
        "fe00::1\tip6-allnodes",
        "fe00::2\tip6-allrouters",
    ]
    names = "\t".join(host_names(pod, config.cluster_domain))
    lines += [f"{ip}\t{names}" for ip in sandbox.ips]
    return _with_aliases(lines, pod)


def _with_aliases(lines: list[str], pod: PodSpec) -> bytes:
    if pod.host_aliases:
        lines += ["", "# Entries added by HostAliases."]
        lines += [
            "\t".join([alias["ip"], *(alias.get("hostnames") or ())]) for alias in pod.host_aliases
        ]
    return ("\n".join(lines) + "\n").encode()
