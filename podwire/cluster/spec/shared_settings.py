"""The settings that separately started nodes adopt from their control plane."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents import networks
from podwire.cluster.spec.cluster_file import parse_cluster_file, stated_text
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import MovedPorts

DEFAULT_ETCD: Final = "http://127.0.0.1:2379"
# The fields of a cluster file for the passwords of etcd and Weave, and for the keys of gossip;
# etcd's user can have the form NAME:PASSWORD.
_SECRET_FIELD: Final = re.compile(r"password|encryption|user\W*:[^,}\n]*:", re.IGNORECASE)


class SharedSettings(NamedTuple):
    """What all components of a cluster must agree on; a setting that is not given is empty."""

    # The path of the cluster file, and its content.
    file: str | None = None
    text: str | None = None
    network: str | None = None
    ip_family: str | None = None
    etcd_endpoints: tuple[str, ...] = ()
    etcd_access: EtcdAccess = NO_ACCESS
    # HOST[:PORT] of the API server.
    server: str | None = None
    # The cluster file's field with the options, and with the content of a topology file.
    topology: dict[str, Any] | None = None
    # The substitutes for host ports that are taken; the control plane chooses them at each start.
    moved_ports: MovedPorts = ()
    # See ``ClusterOptions``.
    policies_by_default: bool = True
    # The user has named no network, so ``network`` is that of the manifest installed last.
    follows_manifests: bool = False

    @property
    def network_options(self) -> tuple[str, str]:
        """The options for the settings that existing pods depend on."""
        return f"--network={self.network}", f"--ip-family={self.ip_family}"

    def adopting(self, other: SharedSettings) -> SharedSettings:
        """Take from ``other`` what neither an option nor the cluster file sets."""
        # The other's options override its cluster file, also where both have that file.
        network, family = stated_network(None if self.text == other.text else self.text)
        with_file = self if self.text else other
        endpoints = stated_endpoints(self.text)
        if endpoints == stated_endpoints(other.text):
            endpoints = ()
        has_own_etcd = (
            bool(self.etcd_endpoints)
            or self.etcd_access != NO_ACCESS
            or any(stated_text(self.text, "etcd", field) for field in ("user", "cacert", "cert"))
        )
        return SharedSettings(
            with_file.file,
            with_file.text,
            self.network or network or other.network,
            self.ip_family or family or other.ip_family,
            self.etcd_endpoints or endpoints or other.etcd_endpoints,
            self.etcd_access if has_own_etcd else other.etcd_access,
            other.server if self.server is None else self.server,
            self.topology or other.topology,
            other.moved_ports,
            self.policies_by_default and other.policies_by_default,
            other.follows_manifests,
        )

    def without_secrets(self) -> SharedSettings:
        """Remove etcd's password, and the text of a cluster file that may have one."""
        return self._replace(
            text=None if _SECRET_FIELD.search(self.text or "") else self.text,
            etcd_endpoints=tuple(re.sub("//.*@", "//", url) for url in self.etcd_endpoints),
            etcd_access=replace(self.etcd_access, password=""),
        )

    def contradiction(self, plane: SharedSettings) -> str:
        """Describe how a node's network differs from the control plane's; "" if it does not."""
        for what, option, field, ours, theirs in (
            ("pod network", "--network", "network", self.network, plane.network),
            ("IP family", "--ip-family", "ipFamily", self.ip_family, plane.ip_family),
        ):
            if ours != theirs:
                advice = f"omit {option}, or pass {option} {theirs}"
                if self.text != plane.text and ours in stated_network(self.text):
                    advice = f"start both with the same cluster file, or remove its field {field}"
                return f"this node's {what} is {ours}, the control plane's is {theirs}: {advice}"
        if self.topology != plane.topology:
            return "this node's topology differs from the control plane's: omit its cluster file"
        return ""


def stated_network(text: str | None) -> tuple[str | None, str | None]:
    """Return the pod network and the IP family that a cluster file sets, if it does."""
    network = stated_text(text, "network", "type") or stated_text(text, "network")
    return network, stated_text(text, "ipFamily")


def stated_endpoints(text: str | None) -> tuple[str, ...]:
    """Return the ``etcd.endpoints`` of a cluster file, which are not validated yet."""
    etcd = parse_cluster_file(text).get("etcd")
    listed = etcd.get("endpoints") if isinstance(etcd, dict) else None
    return tuple(map(str, listed)) if isinstance(listed, list) else ()


def differing_network_fields(text: str | None, other: str | None) -> list[str]:
    """Return the settings of the pod network in which two cluster files differ."""
    sections = (parse_cluster_file(each).get("network") for each in (text, other))
    ours, theirs = (each if isinstance(each, dict) else {} for each in sections)
    names = {*ours, *theirs} - {"type"}
    return sorted(f"network.{name}" for name in names if ours.get(name) != theirs.get(name))


DEFAULT_SETTINGS: Final = SharedSettings(
    network=networks.DEFAULT, ip_family="ipv4", etcd_endpoints=(DEFAULT_ETCD,)
)
