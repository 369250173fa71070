"""flanneld's options that select its interface, from the cluster file or a container; pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.flags import split_flag

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

FLAGS: Final = ("iface", "iface-regex", "iface-can-reach", "public-ip")
VARIABLES: Final = tuple(f"FLANNELD_{flag.upper().replace('-', '_')}" for flag in FLAGS)


class IfaceOptions(NamedTuple):
    """The values of ``FLAGS``; flanneld tries the first three in this order."""

    names: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()
    can_reach: str = ""
    public_ip: str = ""

    def args(self) -> list[str]:
        """Return the options as a command line."""
        values = (self.names, self.patterns, (self.can_reach,), (self.public_ip,))
        pairs = zip(FLAGS, values, strict=True)
        return [f"--{flag}={value}" for flag, given in pairs for value in given if value]


DEFAULT_OPTIONS: Final = IfaceOptions()


def parse_options(argv: Sequence[str], env: Mapping[str, str]) -> IfaceOptions:
    """Read Go-style flags; a variable applies if its flag is absent.  Raises UsageError."""
    found: dict[str, list[str]] = {flag: [] for flag in FLAGS}
    words = iter(argv)
    for word in words:
        flag, value = split_flag(word)
        if flag not in found:
            continue
        if value is None:
            value = next(words, None)
        if value is None:
            raise UsageError(f"flag needs an argument: -{flag}")
        found[flag].append(value)
    names, patterns, can_reach, public_ip = (
        tuple(filter(None, found[flag] or [env.get(variable, "")]))
        for flag, variable in zip(FLAGS, VARIABLES, strict=True)
    )
    return IfaceOptions(names, patterns, "".join(can_reach[-1:]), "".join(public_ip[-1:]))
