"""Reads config.conf, the KubeProxyConfiguration in the ConfigMap kube-proxy."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubeproxy import fixed_settings
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.setting_tables import ignored_fields
from podwire.emulator.net.addr import (
    Prefix,
    format_ip,
    ip_version,
    is_loopback,
    needs_scope,
    prefix_or_none,
)
from podwire.emulator.net.stack.netfilter.conntrack import settings

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig


FILE: Final = "config.conf"
KIND: Final = "KubeProxyConfiguration"
MAX_SYSCTL: Final = (1 << 31) - 1
# Each field with its sysctl and its default in seconds; 0 leaves the sysctl unchanged.
_TIMEOUTS: Final = (
    ("tcpEstablishedTimeout", settings.TCP_ESTABLISHED_TIMEOUT, "24h"),
    ("tcpCloseWaitTimeout", settings.TCP_CLOSE_WAIT_TIMEOUT, "1h"),
    ("udpTimeout", settings.UDP_TIMEOUT, "0s"),
    ("udpStreamTimeout", settings.UDP_STREAM_TIMEOUT, "0s"),
)
_SECTIONS: Final = ("conntrack", "iptables", "ipvs", "nftables")
_TEXT: Final = """\
apiVersion: kubeproxy.config.k8s.io/v1alpha1
bindAddress: 0.0.0.0
clusterCIDR: {cidr}
conntrack:
  maxPerCore: null
  min: null
  tcpBeLiberal: false
  tcpCloseWaitTimeout: null
  tcpEstablishedTimeout: null
  udpStreamTimeout: 0s
  udpTimeout: 0s
healthzBindAddress: ""
hostnameOverride: ""
iptables:
  localhostNodePorts: null
  masqueradeAll: false
  minSyncPeriod: 0s
  syncPeriod: 0s
ipvs:
  scheduler: ""
  strictARP: false
kind: KubeProxyConfiguration
metricsBindAddress: ""
mode: {mode}
nftables:
  masqueradeAll: false
nodePortAddresses: null
"""


def default_text(mode: Mode, *pod_cidrs: Prefix) -> str:
    """Return the file of a new cluster; like kubeadm's, it leaves the default mode empty."""
    return _TEXT.format(
        cidr=",".join(map(str, pod_cidrs)), mode='""' if mode == "iptables" else mode
    )


class _Fields:
    """The values of the file by their dotted names; each is removed when it is read."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        self.unread: dict[str, Any] = {}
        for key, value in document.items():
            if key in _SECTIONS and isinstance(value, dict):
                self.unread |= {f"{key}.{name}": each for name, each in value.items()}
            else:
                self.unread[str(key)] = value

    def take[T](self, name: str, default: T) -> T:
        value = self.unread.pop(name, None)
        if value is None:
            return default
        if not isinstance(value, type(default)) or type(value) is not type(default):
            raise _invalid(name, value, f"expected a value like {default!r}")
        return value

    def count(self, name: str, default: int) -> int:
        value = self.take(name, default)
        if not 0 <= value <= MAX_SYSCTL:
            raise _invalid(name, value, f"must be between 0 and {MAX_SYSCTL}")
        return value


def _invalid(name: str, value: object, why: str) -> UsageError:
    return UsageError(f"{KIND}.{name}: Invalid value: {value!r}: {why}")


def read_configuration(
    text: str | None,
    node: NodeConfig,
    addresses: Sequence[int],
    cpus: int,
    versions: Sequence[int] = (4,),
) -> tuple[NodeConfig, list[str]]:
    """Return ``node`` with the file's settings for its IP version, and the fields without effect.

    ``addresses`` are the node's, ``versions`` the cluster's.  Raises UsageError where kube-proxy
    would fail to start.
    """
    documents = load_yaml(text or "")
    if not documents or not isinstance(documents[0], dict) or documents[0].get("kind") != KIND:
        raise UsageError(f"{FILE} is missing or is not a {KIND}")
    fields, ignored = _Fields(documents[0]), []
    del fields.unread["kind"]
    asked = fields.take("mode", "") or "iptables"
    if asked not in ("iptables", "nftables", "ipvs"):
        raise _invalid("mode", asked, "must be iptables, ipvs, nftables or blank")
    mode: Mode = "nftables" if asked == "nftables" and node.behavior.has_nftables else "iptables"
    if asked != mode:
        ignored.append(f"mode: {asked} in {FILE} (kube-proxy uses iptables)")
    sysctls = [*_conntrack(fields, cpus)]
    # As upstream, only the section of the selected mode applies.
    if fields.take("ipvs.strictARP", False) and asked == "ipvs":
        sysctls += [("net.ipv4.conf.all.arp_ignore", 1), ("net.ipv4.conf.all.arp_announce", 2)]
    masquerades = {
        each: fields.take(f"{each}.masqueradeAll", False) for each in ("iptables", "nftables")
    }
    cidrs = _cluster_cidrs(fields.take("clusterCIDR", ""), versions)
    node = replace(
        node,
        mode=mode,
        cluster_cidr=cidrs.get(node.version),
        masquerade_all=masquerades[mode],
        localhost_node_ports=fields.take("iptables.localhostNodePorts", True),
        sysctls=tuple(sysctls),
    )
    ranges = fields.take("nodePortAddresses", list[Any]())
    node_ports = _node_port_addresses(ranges, node, addresses, versions)
    node = replace(node, node_port_addresses=node_ports or (), has_node_ports=node_ports != ())
    return node, [*ignored, *ignored_fields(fields.unread, fixed_settings.fields(asked), FILE)]


def _conntrack(fields: _Fields, cpus: int) -> Iterator[tuple[str, int]]:
    least = fields.count("conntrack.min", 131072)
    if per_cpu := fields.count("conntrack.maxPerCore", 32768):
        yield settings.MAX, min(max(least, per_cpu * cpus), MAX_SYSCTL)
    if fields.take("conntrack.tcpBeLiberal", False):
        yield settings.TCP_BE_LIBERAL, 1
    for name, sysctl, default in _TIMEOUTS:
        text = fields.take(f"conntrack.{name}", default)
        seconds = parse_duration_s(text)
        if seconds is None or not 0 <= seconds <= MAX_SYSCTL:
            raise _invalid(f"conntrack.{name}", text, "expected a duration such as 1h30m")
        if seconds:
            yield sysctl, int(seconds)


def _cluster_cidrs(text: str, versions: Sequence[int]) -> dict[int, Prefix]:
    parts = text.split(",") if text else []
    prefixes = [_prefix("clusterCIDR", part.strip(), versions) for part in parts]
    found = {prefix.version: prefix for prefix in prefixes}
    if len(found) < len(prefixes):
        raise _invalid("clusterCIDR", text, "must have at most one CIDR of each IP family")
    return found


def _node_port_addresses(
    ranges: Sequence[Any], node: NodeConfig, addresses: Sequence[int], versions: Sequence[int]
) -> tuple[str, ...] | None:
    """Return the addresses that serve node ports; None for the mode's default."""
    if ranges == ["primary"]:
        return (node.node_ip,)
    prefixes = [_prefix("nodePortAddresses", each, versions) for each in ranges]
    found = {ip for ip in addresses if ip_version(ip) == node.version and not needs_scope(ip)}
    if any(prefix.version == node.version for prefix in prefixes):
        found = {ip for ip in found if any(ip in each for each in prefixes)}
    elif not prefixes or node.mode == "iptables":
        # As upstream, ranges of one IP version do not restrict the other.
        return None
    usable = (ip for ip in sorted(found) if node.serves_localhost or not is_loopback(ip))
    return tuple(map(format_ip, usable))


def _prefix(name: str, text: object, versions: Sequence[int]) -> Prefix:
    prefix = prefix_or_none(text, strict=False) if isinstance(text, str) and "/" in text else None
    if prefix is None or prefix.version not in versions:
        raise _invalid(name, text, f"must be an {' or '.join(f'IPv{n}' for n in versions)} CIDR")
    return prefix
