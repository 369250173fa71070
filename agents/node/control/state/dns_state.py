"""Reports the resolvers of a node's pods, and what its replicas of CoreDNS would answer."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.resolv_conf import resolv_conf
from podwire.agents.kubelet.sandbox import hosts_file
from podwire.agents.node.boundary.name_server import PORT
from podwire.agents.node.core.dns_service import INSTALLED
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.userland.dns.resolver import Resolver, host_entries
from podwire.emulator.userland.program_io import read_text

if TYPE_CHECKING:
    import random

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.host.control.dns_review import DnsRequest, DnsReview, PodResolver

# Of one pod; a hosts file that blocks advertisements has many thousands.
MAX_HOSTNAMES: Final = 256


def resolvers(kubelet: Kubelet | None) -> list[PodResolver]:
    """Return the distinct resolver configurations of the pods' first running containers."""
    if kubelet is None:
        return []
    found: dict[str, PodResolver] = {}
    of_node = kubelet.config.read_resolv_conf()
    for worker in kubelet.workers.values():
        pod, container = worker.pod, next(iter(worker.containers.values()), None)
        if container is None and worker.sandbox and worker.sandbox.call_logs:
            of_next_run = _unedited(pod, resolv_conf(pod, kubelet.config, of_node).text.decode())
            found.setdefault(repr(of_next_run), of_next_run)["pods"].append(pod.name)
        if container is None or not isinstance(resolver := container.network.resolver, Resolver):
            continue
        managed = {*hosts_file(pod, container.sandbox, kubelet.config).decode().splitlines()}
        aliases = {each["ip"] for each in pod.host_aliases}
        lines = enumerate(read_text(container.files.read, "/etc/hosts").splitlines(), 1)
        added = (
            (number, address, name.lower())
            for number, line in lines
            if line not in managed or line.partition("\t")[0] in aliases
            for address, names in host_entries(line)
            for name in names
        )
        text, written = (
            resolver.resolv_conf(),
            resolv_conf(pod, kubelet.config, of_node).text.decode(),
        )
        is_edited = read_text(container.files.read, "/etc/resolv.conf") != written
        own: PodResolver = {
            "namespace": pod.namespace,
            "pods": [],
            "libc": resolver.libc,
            "resolv_conf": text,
            "original": written if is_edited else text,
            "hosts": [*islice(added, MAX_HOSTNAMES)],
            "settings_time": None,
        }
        found.setdefault(repr(own), own)["pods"].append(pod.name)
    return [*found.values()]


def pod_resolver(worker: PodWorker, config: KubeletConfig, rng: random.Random) -> Resolver | None:
    """Return the resolver of a pod's programs; None if none has run yet.

    Between the runs of a crashing container, it reads the files that the next run will get,
    because a failed lookup may be the reason for the crashes.
    """
    for container in worker.containers.values():
        if isinstance(resolver := container.network.resolver, Resolver):
            return resolver
    pod, sandbox = worker.pod, worker.sandbox
    if sandbox is None or not sandbox.call_logs:
        return None
    settings = _unedited(pod, resolv_conf(pod, config, config.read_resolv_conf()).text.decode())
    files = {
        "/etc/hosts": hosts_file(pod, sandbox, config),
        "/etc/resolv.conf": settings["resolv_conf"].encode(),
    }
    return Resolver(StackNetwork(sandbox.ns), files.__getitem__, settings["libc"], rng)


def _unedited(pod: PodSpec, text: str) -> PodResolver:
    """Return the resolver of a pod between two runs of its containers."""
    return {
        "namespace": pod.namespace,
        "pods": [],
        "libc": "glibc",
        "resolv_conf": text,
        "original": text,
        "hosts": [],
        "settings_time": None,
    }


def review_dns(kubelet: Kubelet | None, pod: str, request: DnsRequest) -> DnsReview | None:
    """Serve ``NodeClient.review_dns``."""
    worker = kubelet and kubelet.workers.get(pod)
    if not worker or worker.sandbox is None or not worker.sandbox.name_servers:
        return None
    from podwire.emulator.userland.dns.core.review import review

    container = worker.pod.obj["spec"]["containers"][0]
    gets = (dig(container, each, "httpGet") for each in ("livenessProbe", "readinessProbe"))
    paths = {each.get("path", "").strip("/"): each["port"] for each in gets if each}
    probes = {key: paths[key] for key in ("health", "ready") if isinstance(paths.get(key), int)}
    own = (each for each in request["services"] if key_of(each) == INSTALLED)
    targets = (p["targetPort"] for s in own for p in items(s, "spec", "ports") if p["port"] == PORT)
    port = next((each for each in targets if isinstance(each, int)), PORT)
    return review(worker.sandbox.name_servers[0](), request, port, probes)
