"""Calico's CNI plugin, called by the node's container runtime.

ADD assigns an address, connects the pod and writes its WorkloadEndpoint; DEL undoes all three and
may be repeated.  Each sandbox is recorded on the node's disk before anything is assigned, so that
the leftovers of a killed node can be cleaned up. Source: projectcalico/calico
cni-plugin/pkg/plugin, pkg/k8s, pkg/ipamplugin.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.cni.core import pod_links
from podwire.agents.calico.cni.core.conf import (
    CONF_FILE,
    DEFAULT_MTU,
    NODENAME_FILE,
    CalicoConf,
    PodLike,
    PodRequest,
    default_conf,
    default_input,
    handle_id,
    host_interface,
    read_request,
    resolve_pools,
    workload_endpoint,
)
from podwire.agents.calico.cni.result import IFNAME, CalicoResult
from podwire.agents.calico.ipam.assign import AssignRequest
from podwire.agents.calico.ipam.core.block import ReleaseOptions
from podwire.agents.calico.resources.errors import (
    CniError,
    DatastoreError,
    DoesNotExistError,
    UpdateConflictError,
)
from podwire.agents.calico.resources.kinds import endpoint_name, name_of, resource_key, spec_of
from podwire.agents.calico.resources.net import read_cidr, read_ip
from podwire.agents.calico.store.datastore import Query
from podwire.agents.node_base.supplied_files import update_supplied
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.client.meta import pod_address_of
from podwire.emulator.net.addr import Addr, format_mac
from podwire.etcd.client import EtcdError

if TYPE_CHECKING:
    import logging
    from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
    from pathlib import Path

    from podwire.agents.calico.ipam.ipam import Ipam
    from podwire.agents.calico.resource_client import ResourceClient
    from podwire.agents.calico.store.datastore import Datastore
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.stack.kernel import Kernel

NOT_INITIALIZED: Final = "cni plugin not initialized"
NOT_READY: Final = "Calico is currently not ready to process requests"
# Time limit of an IPAM request once it has the host's lock (ipam_plugin.go).
IPAM_TIMEOUT_S: Final = 90.0
_SANDBOXES: Final = "var/lib/calico/sandboxes"


@value_class
class _Record:
    """A sandbox as recorded on disk; ``result`` None: ADD has not finished."""

    namespace: str
    pod: str
    netns: str
    network: str
    result: CalicoResult | None = None


class FailedRequest(NamedTuple):
    """The request of a pod that got no address; ``pools`` is that of ``PodRequest``."""

    pools: Mapping[int, tuple[str, ...]]
    namespace_labels: Mapping[str, str]


class CalicoCni:
    """The plugin on one node; its errors are CniErrors.

    ``root_dir`` is the node's root directory on the host's disk.  ``namespace_of`` reads a
    Namespace from the API server, whose annotations and labels can select IP pools; None: they are
    ignored.  ``annotate`` writes annotations on a pod once it is connected.  ``programmed`` reports
    whether felix has programmed the kernel: before that, network policies would not apply to new
    pods.  ``families`` are the cluster's IP versions.  ``read_input`` returns the configuration
    that the runtime passes, and the path of its file; None selects the default.  Unless it
    ``installs``, that file is missing until ``install``.  A node that ``is_separate`` can boot with
    other IP families than before, so it updates the file unless the user has edited it.
    """

    plugin_type = "calico"
    conf_file = CONF_FILE

    def __init__(
        self,
        kernel: Kernel,
        root_dir: Path,
        node: str,
        *,
        datastore: Datastore,
        ipam: Ipam,
        resources: ResourceClient,
        clock: Clock,
        log: logging.Logger,
        namespace_of: Callable[[str], Awaitable[dict[str, Any]]] | None = None,
        annotate: Callable[[PodLike, dict[str, str]], Awaitable[None]] | None = None,
        programmed: Callable[[], bool] = lambda: True,
        mtu: int = DEFAULT_MTU,
        derived_mtu: Callable[[], int] = lambda: DEFAULT_MTU,
        families: tuple[int, ...] = (4,),
        read_input: Callable[[], tuple[Mapping[str, Any], str] | None] = lambda: None,
        installs: bool = True,
        is_separate: bool = False,
    ) -> None:
        self._read_input = read_input
        self._default_input = default_input(node, mtu, families)
        self._families = families
        self._derived_mtu = derived_mtu
        self._kernel = kernel
        self._root = root_dir
        self._node = node
        self._datastore = datastore
        self._ipam = ipam
        self._resources = resources
        self._clock = clock
        self._log = log
        self._namespace_of = namespace_of
        self._annotate = annotate
        self._programmed = programmed
        self._lock = asyncio.Lock()
        # Of the last ADD that failed, until an equal one succeeds.
        self.failed_request: FailedRequest | None = None
        if installs:
            text = default_conf(node, mtu, families)
            KeptFile(root_dir / CONF_FILE, log).write_default(text)
            if is_separate:
                update_supplied(root_dir, {CONF_FILE: text}, log)

    def install(self, mtu: int) -> None:
        """Overwrite the network configuration, as install-cni does in each new calico-node pod."""
        _write(self._root / CONF_FILE, default_conf(self._node, mtu, self._families))

    def ready(self) -> str | None:
        """None when pods can be connected, else the message of the container runtime."""
        if not self._programmed() or not (self._root / NODENAME_FILE).exists():
            return NOT_INITIALIZED
        return None

    async def add(self, container_id: str, netns: str, pod: PodLike) -> CalicoResult:
        """Give the sandbox an address and interface; a repeated call returns the first result."""
        known = self._load(container_id)
        if known is not None and known.result is not None:
            return known.result
        if known is not None:
            # The node was killed during ADD.
            await self._undo(container_id, known)
        conf = CalicoConf.parse(*(self._read_input() or self._default_input))
        node = self._nodename()
        record = _Record(pod.namespace, pod.name, netns, conf.network)
        self._save(container_id, record)
        try:
            async with _as_cni_errors():
                result = await self._add(conf, node, container_id, netns, pod)
        except PodwireError:
            await self._undo(container_id, record)
            raise
        self._save(
            container_id, _Record(pod.namespace, pod.name, netns, conf.network, result), conf
        )
        if self._annotate is not None:
            try:
                await self._annotate(pod, result.annotations)
            except PodwireError as error:
                # The pod has its network; the annotations are only informative.
                self._log.warning("pod %s/%s not annotated: %s", pod.namespace, pod.name, error)
        return result

    async def _add(
        self, conf: CalicoConf, node: str, container_id: str, netns: str, pod: PodLike
    ) -> CalicoResult:
        wanted = FailedRequest(dict.fromkeys(self._families, ()), {})
        try:
            await self._check_ready()
            namespace = await self._namespace_of(pod.namespace) if self._namespace_of else {}
            meta = namespace.get("metadata") or {}
            annotations = (pod.obj.get("metadata") or {}).get("annotations") or {}
            request = read_request(conf, annotations, meta.get("annotations") or {}, self._families)
            labels = meta.get("labels") or {}
            wanted = FailedRequest(request.pools, labels)
            addresses = await self._addresses(conf, node, container_id, pod, request, labels)
        except PodwireError:
            self.failed_request = wanted
            raise
        if wanted == self.failed_request:
            self.failed_request = None
        interface = host_interface(pod.namespace, pod.name)
        mac = format_mac(
            pod_links.connect(
                self._kernel,
                netns,
                IFNAME,
                interface,
                addresses,
                mtu=conf.mtu or self._derived_mtu(),
                mac=request.mac,
            )
        )
        await self._resources.apply(
            workload_endpoint(
                node, pod, container_id, interface, addresses, mac, request.floating_ips
            )
        )
        return CalicoResult(addresses, interface, mac, container_id)

    async def _check_ready(self) -> None:
        key = resource_key("ClusterInformation", "default")
        found = (await self._datastore.read(Query(key))).one(0)
        # The real plugin reports the same error if the resource does not exist yet.
        if found is None or not spec_of(found.value).get("datastoreReady"):
            raise CniError(NOT_READY)

    async def _addresses(
        self,
        conf: CalicoConf,
        node: str,
        container_id: str,
        pod: PodLike,
        request: PodRequest,
        namespace_labels: dict[str, str],
    ) -> tuple[Addr, ...]:
        """Assign the pod's addresses, IPv4 first; after an error the caller releases the handle."""
        requested = tuple(sorted(request.addresses))
        if request.without_ipam:
            return requested
        handle = handle_id(conf.network, container_id)
        secondary = {
            "node": node,
            "timestamp": _go_time(self._clock.time()),
            "pod": pod.name,
            "namespace": pod.namespace,
        }
        async with self._ipam_lock():
            if requested:
                await self._release_previous(pod)
                for ip in requested:
                    await self._ipam.assign_ip(node, ip, handle, secondary)
                return requested
            assigned = []
            for version, named in request.pools.items():
                pools = resolve_pools(named, await self._ipam.pools(), version) if named else ()
                got = await self._ipam.auto_assign(
                    AssignRequest(
                        node,
                        handle=handle,
                        secondary=secondary,
                        pools=pools,
                        namespace_labels=namespace_labels,
                        version=version,
                        preferred=pod_address_of(pod.obj, version),
                    )
                )
                if (shortfall := got.shortfall()) is not None:
                    raise CniError(f"failed to request IPv{version} addresses: {shortfall}")
                assigned.append(got.ips[0])
        return tuple(assigned)

    async def _release_previous(self, pod: PodLike) -> None:
        """Release the address of an earlier sandbox of the pod: the pod requests the same again."""
        name = endpoint_name(self._node, "k8s", pod.name)
        try:
            endpoint = await self._resources.get("WorkloadEndpoint", name, pod.namespace)
        except DoesNotExistError:
            return
        held = [read_cidr(text) for text in spec_of(endpoint).get("ipNetworks") or ()]
        await self._ipam.release_ips(*(ReleaseOptions(cidr.host(0)) for cidr in held))

    @contextlib.asynccontextmanager
    async def _ipam_lock(self) -> AsyncIterator[None]:
        """One IPAM request at a time on this host; the timeout starts once it has the lock."""
        async with self._lock:
            try:
                async with asyncio.timeout(IPAM_TIMEOUT_S):
                    yield
            except TimeoutError:
                raise CniError("context deadline exceeded") from None

    async def delete(self, container_id: str, netns: str) -> None:
        """Undo ``add``; missing parts are no error.  After a CniError, call it again."""
        record = self._load(container_id)
        if record is None:
            return
        async with _as_cni_errors():
            await self._release(container_id, record)
        self._remove_record(container_id)

    async def _undo(self, container_id: str, record: _Record) -> None:
        """Clean up after a failed ADD; what fails now is left to ``collect``."""
        try:
            async with _as_cni_errors():
                await self._release(container_id, record)
        except CniError as error:
            self._log.warning("sandbox %s: %s", container_id, error)
        else:
            self._remove_record(container_id)

    async def _release(self, container_id: str, record: _Record) -> None:
        """Release the address last: no other pod may get it while an endpoint still has it."""
        await self._delete_endpoint(container_id, record)
        pod_links.disconnect(self._kernel, record.netns, IFNAME)
        async with self._ipam_lock():
            # The second handle is that of Calico before v3.0.
            for handle in (
                handle_id(record.network, container_id),
                f"{record.namespace}.{record.pod}",
            ):
                with contextlib.suppress(DoesNotExistError):
                    await self._ipam.release_by_handle(handle)

    async def _delete_endpoint(self, container_id: str, record: _Record) -> None:
        """Delete the pod's endpoint, unless it belongs to a newer sandbox."""
        name = endpoint_name(self._node, "k8s", record.pod)
        try:
            endpoint = await self._resources.get("WorkloadEndpoint", name, record.namespace)
        except DoesNotExistError:
            return
        if spec_of(endpoint).get("containerID") not in (container_id, None, ""):
            return
        try:
            await self._resources.delete(
                "WorkloadEndpoint",
                name_of(endpoint),
                record.namespace,
                resource_version=endpoint["metadata"]["resourceVersion"],
            )
        except DoesNotExistError:
            return
        except UpdateConflictError:
            await self._delete_endpoint(container_id, record)

    async def collect(self, live: Collection[str]) -> tuple[str, ...]:
        """Clean up sandboxes that are not in ``live``; return the IDs of those cleaned up, sorted.

        The others stay recorded for the next call.
        """
        dead = [each for each in self._recorded() if each not in live]
        gone: list[str] = []
        for container_id in dead:
            try:
                await self.delete(container_id, "")
            except CniError as error:
                self._log.warning("sandbox %s: %s", container_id, error)
            else:
                gone.append(container_id)
        return tuple(gone)

    def connected(self) -> list[str]:
        """Return the IDs of the sandboxes whose ADD has completed."""
        found = []
        for container_id in self._recorded():
            # ``delete`` and ``collect`` report a damaged record.
            with contextlib.suppress(CniError):
                if (record := self._load(container_id)) and record.result:
                    found.append(container_id)
        return found

    # Files -------------------------------------------------------------------------------------

    def _recorded(self) -> list[str]:
        return sorted(path.stem for path in (self._root / _SANDBOXES).glob("*.json"))

    def _nodename(self) -> str:
        try:
            name = (self._root / NODENAME_FILE).read_text(errors="replace").strip()
        except FileNotFoundError:
            raise CniError(
                f"stat /{NODENAME_FILE}: no such file or directory: check that the calico/node "
                "container is running and has mounted /var/lib/calico/"
            ) from None
        if name != self._node:
            # Addresses and endpoints under another name would outlast the file's repair.
            raise CniError(f"/{NODENAME_FILE} must contain this node's name, {self._node}")
        return name

    def _path(self, container_id: str) -> Path:
        return self._root / _SANDBOXES / f"{container_id}.json"

    def _result_path(self, network: str, container_id: str) -> Path:
        return self._root / f"var/lib/cni/results/{network}-{container_id}-{IFNAME}"

    def _save(self, container_id: str, record: _Record, conf: CalicoConf | None = None) -> None:
        document: dict[str, Any] = {
            "namespace": record.namespace,
            "pod": record.pod,
            "netns": record.netns,
            "network": record.network,
        }
        result = record.result
        if result is not None and conf is not None:
            document["result"] = {"ip": result.ip, "interface": result.interface, "mac": result.mac}
            if len(result.addresses) > 1:
                document["result"]["ips"] = result.ips
            cache = {
                "kind": "cniCacheV1",
                "containerId": container_id,
                "ifName": IFNAME,
                "networkName": conf.network,
                "netns": f"/var/run/netns/{record.netns}",
                "cniArgs": [
                    ["K8S_POD_NAMESPACE", record.namespace],
                    ["K8S_POD_NAME", record.pod],
                    ["K8S_POD_INFRA_CONTAINER_ID", container_id],
                ],
                "result": result.to_json(conf.cni_version, record.netns),
            }
            _write(self._result_path(conf.network, container_id), json.dumps(cache))
        _write(self._path(container_id), json.dumps(document))

    def _load(self, container_id: str) -> _Record | None:
        try:
            return self._read_record(container_id)
        except FileNotFoundError:
            return None
        except (OSError, PodwireError, *MALFORMED) as error:
            raise CniError(f"{self._path(container_id)}: {error}; remove the file") from None

    def _read_record(self, container_id: str) -> _Record:
        document = json.loads(self._path(container_id).read_text())
        stored = document.get("result")
        result = None
        if stored:
            addresses = tuple(map(read_ip, stored.get("ips") or [stored["ip"]]))
            result = CalicoResult(addresses, stored["interface"], stored["mac"], container_id)
        return _Record(
            document["namespace"], document["pod"], document["netns"], document["network"], result
        )

    def _remove_record(self, container_id: str) -> None:
        record = self._load(container_id)
        if record is not None:
            self._result_path(record.network, container_id).unlink(missing_ok=True)
        self._path(container_id).unlink(missing_ok=True)


@contextlib.asynccontextmanager
async def _as_cni_errors() -> AsyncIterator[None]:
    """Turn errors of the datastore into CniErrors with the same text."""
    try:
        yield
    except (DatastoreError, EtcdError) as error:
        raise CniError(str(error)) from None


def _write(path: Path, text: str) -> None:
    """Write a file atomically: the node may be killed at any time."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o755)
        replace_file(path, text.encode())
    except OSError as error:
        raise CniError(f"write {path}: {error.strerror}") from None


def _go_time(epoch_s: float) -> str:
    """A time as Go's ``time.Now().UTC().String()`` gives it."""
    now = datetime.datetime.fromtimestamp(epoch_s, datetime.UTC)
    fraction = f".{now.microsecond:06}".rstrip("0").rstrip(".")
    return f"{now:%Y-%m-%d %H:%M:%S}{fraction} +0000 UTC"
