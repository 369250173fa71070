"""How volumes may be mounted, as tables print it."""

from __future__ import annotations

from typing import Any, Final

_MODES: Final = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}
# As errors list them.
ACCESS_MODES: Final = tuple(sorted(_MODES))
VOLUME_MODES: Final = ("Block", "Filesystem")


def access_modes(modes: Any) -> str:
    """``RWO,RWX``."""
    return ",".join(_MODES[m] for m in _MODES if m in (modes or []))
