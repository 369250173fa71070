"""The input of Calico's CNI plugin: its configuration, the pod and its annotations (pure).

Source: projectcalico/calico cni-plugin/pkg/{k8s,types,ipamplugin}, manifests/calico-etcd.yaml.
"""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Any, Final, Protocol

from podwire.agents.calico.resources.errors import CniError
from podwire.agents.calico.resources.kinds import Resource, endpoint_name, new_resource
from podwire.agents.calico.resources.net import read_cidr, read_ip
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.values import value_class
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.net.addr import Addr, Prefix, format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from podwire.agents.calico.ipam.core.pools import Pool

CONF_FILE: Final = "etc/cni/net.d/10-calico.conflist"
NODENAME_FILE: Final = "var/lib/calico/nodename"
_ANNOTATION: Final = "cni.projectcalico.org/"
INTERFACE_PREFIX: Final = "cali"
# A cloud network's 1460 less the 20 bytes of the IP in IP header, as in the manifests of v3.2 to
# v3.16.
DEFAULT_MTU: Final = 1440
_CONF: Final = """{{
  "name": "k8s-pod-network",
  "cniVersion": "0.3.1",
  "plugins": [
    {{
      "type": "calico",
      "log_level": "info",
      "nodename": "{node}",
      "mtu": {mtu},
      "ipam": {{
          "type": "calico-ipam"{assign}
      }},
      "policy": {{
          "type": "k8s"
      }},
      "kubernetes": {{
          "kubeconfig": "/etc/cni/net.d/calico-kubeconfig"
      }}
    }},
    {{
      "type": "portmap",
      "snat": true,
      "capabilities": {{"portMappings": true}}
    }}
  ]
}}
"""


class PodLike(Protocol):
    """The fields used of the kubelet's ``PodSpec``; ``obj`` is the object of the API."""

    @property
    def namespace(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def service_account(self) -> str: ...

    @property
    def obj(self) -> Mapping[str, Any]: ...


def default_conf(node: str, mtu: int = DEFAULT_MTU, families: Collection[int] = (4,)) -> str:
    """The network configuration that Calico's install-cni writes on a node."""
    assign = "".join(
        f',\n          "assign_ipv{version}": "{json.dumps(version in families)}"'
        for version in ((4, 6) if 6 in families else ())
    )
    return _CONF.format(node=node, mtu=mtu, assign=assign)


@value_class
class CalicoConf:
    """The configuration of the calico plugin.

    ``families`` are the IP versions that IPAM assigns, and ``pools`` its pools by IP version.  An
    ``mtu`` of 0 means the one that felix has derived.
    """

    network: str
    cni_version: str
    mtu: int
    families: tuple[int, ...]
    pools: Mapping[int, tuple[str, ...]]
    ip_addrs_no_ipam: bool
    floating_ips: bool

    @classmethod
    def parse(cls, plugin: Mapping[str, Any], path: str) -> CalicoConf:
        """Read the plugin's input, which comes from the file ``path``; raises CniError."""
        for key in ("ipam", "feature_control"):
            if plugin.get(key) and not isinstance(plugin[key], dict):
                raise CniError(
                    f"error parsing configuration list {path}: '{key}' must be an object"
                )
        try:
            ipam, feature = plugin.get("ipam") or {}, plugin.get("feature_control") or {}
            conf = cls(
                str(plugin["name"]),
                str(plugin.get("cniVersion", "0.2.0")),
                int(plugin.get("mtu") or 0),
                (4,) * (ipam.get("assign_ipv4") != "false")
                + (6,) * (ipam.get("assign_ipv6") == "true"),
                {each: tuple(ipam.get(f"ipv{each}_pools") or ()) for each in (4, 6)},
                bool(feature.get("ip_addrs_no_ipam")),
                bool(feature.get("floating_ips")),
            )
        except ValueError, TypeError, OverflowError:
            problem = "'mtu' must be an integer, and the pools in 'ipam' must be lists"
            raise CniError(f"error parsing configuration list {path}: {problem}") from None
        if ipam.get("type") != "calico-ipam":
            raise CniError(f'failed to find plugin "{ipam.get("type")}" in path [/opt/cni/bin]')
        return conf


def default_input(node: str, mtu: int, families: Collection[int]) -> tuple[dict[str, Any], str]:
    """Return the plugin's input and its file, as a runtime derives them from ``default_conf``."""
    network = json.loads(default_conf(node, mtu, families))
    plugin = network.pop("plugins")[0]
    return plugin | network, f"/{CONF_FILE}"


def host_interface(namespace: str, pod: str) -> str:
    """The name of the host's end of a pod's veth, always 15 characters."""
    digest = hashlib.sha1(f"{namespace}.{pod}".encode(), usedforsecurity=False).hexdigest()
    return INTERFACE_PREFIX + digest[:11]


def handle_id(network: str, container_id: str) -> str:
    """The IPAM handle of a container's addresses."""
    return f"{network}.{container_id}"


@value_class
class PodRequest:
    """What the annotations of a pod and its namespace request.

    ``addresses`` are specific ones, assigned by IPAM, or with ``without_ipam`` used unassigned.
    Without them, IPAM assigns one for each IP version in ``pools``, from any pool if it lists none.
    """

    addresses: tuple[Addr, ...]
    without_ipam: bool
    pools: Mapping[int, tuple[str, ...]]
    floating_ips: tuple[Addr, ...]
    mac: bytes | None


def read_request(
    conf: CalicoConf,
    pod: Mapping[str, str],
    namespace: Mapping[str, str],
    families: Collection[int] = (4,),
) -> PodRequest:
    """Read the annotations ``cni.projectcalico.org/…``; ``families`` are the cluster's.

    Raises CniError.
    """

    def inherited(name: str) -> list[str]:
        return _list(pod.get(_ANNOTATION + name) or namespace.get(_ANNOTATION + name), name)

    named = inherited("ipFamilies")
    if not {*named} <= {"IPv4", "IPv6"}:
        raise CniError(f"error parsing ipFamilies: {json.dumps(named)}")
    versions = sorted({int(name[-1]) for name in named}) or conf.families
    if not versions:
        raise CniError("IPAM plugin returned missing IP config")
    for version in (4, 6):
        if version not in families and (version in versions or inherited(f"ipv{version}pools")):
            raise CniError(
                f"IPv{version} pods are not supported: the node's network is IPv{10 - version} only"
            )
    requested_ips = pod.get(f"{_ANNOTATION}ipAddrs")
    bypass = pod.get(f"{_ANNOTATION}ipAddrsNoIpam")
    if requested_ips and bypass:
        raise CniError(
            "can't have both annotations: 'ipAddrs' and 'ipAddrsNoIpam' in use at the same time"
        )
    if bypass and not conf.ip_addrs_no_ipam:
        raise CniError("requested feature is not enabled: ip_addrs_no_ipam")
    floating = pod.get(f"{_ANNOTATION}floatingIPs")
    if floating and not conf.floating_ips:
        raise CniError("requested feature is not enabled: floating_ips")
    mac = pod.get(f"{_ANNOTATION}hwAddr")
    return PodRequest(
        _addresses(
            requested_ips or bypass, "ipAddrs" if requested_ips else "ipAddrsNoIpam", families
        ),
        bool(bypass),
        {each: tuple(inherited(f"ipv{each}pools")) or conf.pools[each] for each in versions},
        _addresses(floating, "floatingIPs", families),
        _mac(mac) if mac else None,
    )


def _list(text: str | None, name: str) -> list[str]:
    if not text:
        return []
    try:
        found = json.loads(text)
    except ValueError as error:
        raise CniError(f"failed to parse '{text}' as JSON: {error}") from None
    if not isinstance(found, list) or not all(isinstance(each, str) for each in found):
        raise CniError(f"failed to parse annotation {name} '{text}': expected a list of strings")
    return found


def _addresses(text: str | None, name: str, families: Collection[int]) -> tuple[Addr, ...]:
    if not text:
        return ()
    try:
        found = tuple(read_ip(each) for each in _list(text, name))
    except UsageError:
        raise CniError(f"invalid IP format in annotation {name}: {text}") from None
    if not found:
        raise CniError(f"annotation '{name}' specified but empty")
    versions = [ip_version(ip) for ip in found]
    for version in (4, 6):
        if version in versions and version not in families:
            raise CniError(
                f"annotation {name} requests an IPv{version} address on an IPv{10 - version} "
                f"network: {text}"
            )
        if name != "floatingIPs" and versions.count(version) > 1:
            raise CniError(
                f"can't have more than one IPv{version} address for {name} annotation: {text}"
            )
    return found


def _mac(text: str) -> bytes:
    try:
        found = bytes.fromhex(text.replace(":", ""))
    except ValueError:
        found = b""
    if len(found) != 6:
        raise CniError(f"failed to parse MAC address {text}")
    return found


def resolve_pools(
    wanted: Iterable[str], pools: Iterable[Pool], version: int = 4
) -> tuple[Prefix, ...]:
    """The networks of pools that are given by name or CIDR; raises CniError."""
    known = {pool.name: pool.cidr for pool in pools}
    found: list[Prefix] = []
    for text in wanted:
        try:
            cidr = known[text] if text in known else read_cidr(text)
        except UsageError as error:
            raise CniError(f'error parsing pool "{text}": {error}') from None
        if cidr.version != version:
            raise CniError(f'"{text}" isn\'t a IPv{version} address')
        found.append(cidr)
    return tuple(found)


def workload_endpoint(
    node: str,
    pod: PodLike,
    container_id: str,
    interface: str,
    addresses: Collection[Addr],
    mac: str,
    floating_ips: Iterable[Addr] = (),
) -> Resource:
    """The WorkloadEndpoint of a pod's eth0."""
    meta = pod.obj.get("metadata") or {}
    account = pod.service_account or "default"
    networks = [str(Prefix.single(ip)) for ip in addresses]
    spec: dict[str, Any] = {
        "orchestrator": "k8s",
        "node": node,
        "containerID": container_id,
        "pod": pod.name,
        "endpoint": "eth0",
        "serviceAccountName": account,
        "ipNetworks": networks,
        "profiles": [f"kns.{pod.namespace}", f"ksa.{pod.namespace}.{account}"],
        "interfaceName": interface,
        "mac": mac,
    }
    nats = [
        {"internalIP": format_ip(own), "externalIP": format_ip(ip)}
        for ip in floating_ips
        for own in addresses
        if ip_version(own) == ip_version(ip)
    ]
    if nats:
        spec["ipNATs"] = nats
    ports = [
        {
            "name": port.get("name", ""),
            "protocol": port.get("protocol", "TCP"),
            "port": port["containerPort"],
        }
        for port in container_ports(pod.obj.get("spec") or {})
    ]
    if ports:
        spec["ports"] = ports
    labels = {
        **(meta.get("labels") or {}),
        "projectcalico.org/namespace": pod.namespace,
        "projectcalico.org/orchestrator": "k8s",
        "projectcalico.org/serviceaccount": account,
    }
    name = endpoint_name(node, "k8s", pod.name)
    resource = new_resource("WorkloadEndpoint", name, spec, namespace=pod.namespace, labels=labels)
    if meta.get("generateName"):
        resource["metadata"]["generateName"] = meta["generateName"]
    return resource
