"""The name under which ``podwire status`` shows the cluster's DNS Service."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.client.meta import key_of, labels_of

if TYPE_CHECKING:
    from collections.abc import Mapping

INSTALLED: Final = "kube-system/kube-dns"


def name_of_dns(service: Mapping[str, Any] | None) -> str:
    """``namespace/name``, "" without one; a user's own may have the name of the installed one."""
    if service is None:
        return ""
    key, labels = key_of(service), labels_of(service)
    is_installed = key != INSTALLED or labels.get("kubernetes.io/name") == "CoreDNS"
    return key if is_installed else f"{key} (your own)"
