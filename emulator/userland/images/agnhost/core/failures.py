"""The parameters of liveness' failing responses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.userland.images.agnhost.core.command_line import go_int

if TYPE_CHECKING:
    from collections.abc import Mapping

HEALTHY_S: Final = 10.0
# KiB of one answer's body: upstream's tests ask for a few.
MAX_SIZE_KIB: Final = 64 * 1024


class FailureParameters(NamedTuple):
    """Status, seconds to sleep, KiB of the body, seconds before each of them."""

    code: int = 500
    time: int = 0
    size: int = 0
    interval: int = 0

    @classmethod
    def parse(cls, query: Mapping[str, str]) -> FailureParameters:
        """Read the parameters; raises ValueError."""
        found = {}
        for name in cls._fields:
            if not (text := query.get(name, "")):
                continue
            value = go_int(text)
            if value is None:
                reason = f"strconv.Atoi: parsing {quote(text)}: invalid syntax"
                raise ValueError(f"parameter '{name}' is invalid: {reason}")
            found[name] = max(value, 0)
        parsed = cls(**found)
        if not 100 <= parsed.code <= 999:
            raise ValueError(f"parameter 'code' is invalid: {parsed.code} is not an HTTP status")
        if parsed.size > MAX_SIZE_KIB:
            raise ValueError(f"parameter 'size' is invalid: {parsed.size} is above {MAX_SIZE_KIB}")
        return parsed
