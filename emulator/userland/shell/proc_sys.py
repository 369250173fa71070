"""/proc/sys: the sysctls of a network namespace, by name and as files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.stack.netns import NetNs


def parse_setting(text: str) -> int | None:
    """The value of a sysctl, a decimal number of 32 bits; None for other text."""
    match = re.fullmatch(r"\s*(-?[0-9]{1,10})\s*", text)
    value = int(match[1]) if match is not None else 1 << 31
    return value if -(1 << 31) <= value < 1 << 31 else None


def sysctl_name(name: str) -> str:
    """The name with dots; in a name with slashes, dots belong to a device name (eth0.100)."""
    return name if "/" not in name else name.replace("/", ".")


def sysctl_path(name: str) -> str:
    """The path below /proc/sys; dots in the name of a device are kept."""
    parts = name.split(".")
    if parts[:2] == ["net", "ipv4"] and len(parts) > 5:
        return "/".join((*parts[:3], ".".join(parts[3:-1]), parts[-1]))
    return "/".join(parts)


class ProcSys(Mapping[str, Callable[[], bytes]]):
    """The files in /proc/sys with the current values of a namespace, for ``cat`` and ``ls``."""

    def __init__(self, ns: NetNs) -> None:
        self._ns = ns

    def __getitem__(self, path: str) -> Callable[[], bytes]:
        name = path.removeprefix("/proc/sys/")
        value = self._ns.sysctl.read(sysctl_name(name), self._ns.devices)
        if value is None or name == path:
            raise KeyError(path)
        return lambda: f"{value}\n".encode()

    def __iter__(self) -> Iterator[str]:
        names = self._ns.sysctl.names(self._ns.devices)
        return iter([f"/proc/sys/{sysctl_path(name)}" for name in names])

    def __len__(self) -> int:
        return len(self._ns.sysctl.names(self._ns.devices))

    def write(self, path: str, data: bytes) -> bool:
        """Set a value; returns False if it is not a decimal number."""
        text = data.decode("ascii", "replace").strip()
        if not text:
            # With ``>``, a shell first truncates the file.
            return True
        number = parse_setting(text)
        if number is None:
            return False
        self._ns.sysctl[sysctl_name(path.removeprefix("/proc/sys/"))] = number
        return True
