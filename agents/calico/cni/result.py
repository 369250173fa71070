"""What Calico's CNI plugin reports about a pod that it has connected."""

from __future__ import annotations

from typing import Any, Final

from podwire.agents.calico.cni.core import pod_links
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import Addr, Prefix, format_ip, format_mac

IFNAME: Final = "eth0"
_ANNOTATION: Final = "cni.projectcalico.org/"


@value_class
class CalicoResult:
    """The result of ADD."""

    addresses: tuple[Addr, ...]
    interface: str
    mac: str
    container_id: str

    @property
    def ip(self) -> str:
        """The pod's primary address as text."""
        return format_ip(self.addresses[0])

    @property
    def ips(self) -> tuple[str, ...]:
        """The pod's addresses as text, one for each family."""
        return tuple(map(format_ip, self.addresses))

    @property
    def _networks(self) -> list[Prefix]:
        return [Prefix.single(ip) for ip in self.addresses]

    @property
    def annotations(self) -> dict[str, str]:
        """The annotations that Calico writes on the Pod object."""
        return {
            f"{_ANNOTATION}containerID": self.container_id,
            f"{_ANNOTATION}podIP": str(self._networks[0]),
            f"{_ANNOTATION}podIPs": ",".join(map(str, self._networks)),
        }

    def to_json(self, cni_version: str, netns: str) -> dict[str, Any]:
        """The result in the format of the CNI specification."""
        return {
            "cniVersion": cni_version,
            "interfaces": [
                {
                    "name": self.interface,
                    "mac": format_mac(pod_links.HOST_MAC),
                },
                {"name": IFNAME, "mac": self.mac, "sandbox": f"/var/run/netns/{netns}"},
            ],
            "ips": [
                {"version": str(each.version), "interface": 1, "address": str(each)}
                for each in self._networks
            ],
            "dns": {},
        }
