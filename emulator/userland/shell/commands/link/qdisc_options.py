"""The parameters of netem and tbf, as tc reads and prints them."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.stack.devices.impairment import MAX_WAITING, ImpairedLink
from podwire.emulator.net.stack.devices.qdisc import MAX_BACKLOG, TokenBucket
from podwire.emulator.userland.shell.options import OptionError, not_emulated

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping

_KIB, _MIB = 1024, 1024**2
# Units in lower case, as seconds, bits per second, and bytes.
_TIMES: Final = {"": 1e-6} | {
    prefix + name: factor
    for prefix, factor in (("", 1.0), ("m", 1e-3), ("u", 1e-6))
    for name in ("s", "sec", "secs")
}
_RATES: Final = {"": 1.0} | {
    prefix + name: factor * bits
    for prefix, factor in (
        *(("", 1.0), ("k", 1e3), ("m", 1e6), ("g", 1e9), ("t", 1e12)),
        *(("ki", _KIB), ("mi", _MIB), ("gi", _KIB * _MIB)),
    )
    for name, bits in (("bit", 1), ("bps", 8))
}
_SIZES: Final = {"": 1.0, "b": 1.0} | {
    prefix + name: factor * share
    for prefix, factor in (("k", _KIB), ("m", _MIB), ("g", _KIB * _MIB))
    for name, share in (("", 1.0), ("b", 1.0), ("bit", 1 / 8))
}
_PERCENTAGES: Final = ("loss", "duplicate", "reorder", "corrupt")
_QUANTITY: Final = re.compile(r"([0-9]{1,12}(?:\.[0-9]{0,12})?|\.[0-9]{1,12})([a-z%]*)")


class TcError(OptionError):
    """An error that tc prints without its name."""


def take_value(words: list[str]) -> str:
    """Consume the value after a keyword."""
    if not words:
        raise TcError('Command line is not complete. Try option "help"', 255)
    return words.pop(0)


def parse_handle(text: str) -> int:
    """Return the major number of ``1:``."""
    found = re.fullmatch(r"([0-9a-fA-F]{1,4})(?::0?)?", text)
    if found is None:
        raise TcError(f'Error: argument "{text}" is wrong: invalid qdisc ID', 255)
    return int(found[1], 16)


def parse(words: list[str], rng: random.Random, old: ImpairedLink | None) -> ImpairedLink:
    """Parse a kind of qdisc and its parameters; ``old`` is what they change."""
    words = list(words)
    kind = take_value(words)
    if kind == "netem":
        return _netem(words, rng, old.impairment if old else Impairment())
    if kind == "tbf":
        return _tbf(words, rng)
    raise not_emulated(f'qdisc "{kind}"')


def _quantity(words: list[str], units: Mapping[str, float], name: str) -> float:
    found = _QUANTITY.fullmatch(take_value(words).lower())
    if found is None or found[2] not in units:
        raise TcError(f'Illegal "{name}"')
    return float(found[1]) * units[found[2]]


def _percent(words: list[str], name: str) -> float:
    value = _quantity(words, {"": 1, "%": 1}, name)
    if value > 100:
        raise TcError(f'Illegal "{name}"')
    return value


def _has_number(words: list[str]) -> bool:
    return bool(words) and words[0][:1].isdigit()


def _netem(words: list[str], rng: random.Random, old: Impairment) -> ImpairedLink:
    # Linux keeps these two unless a change names them.
    rate, percent = old.rate, {"corrupt": old.corrupt}
    limit, delay_s, jitter_s = MAX_WAITING, 0.0, 0.0
    while words:
        word = words.pop(0)
        word = {"latency": "delay", "drop": "loss"}.get(word, word)
        if word == "limit":
            limit = int(_quantity(words, {"": 1}, word))
            if limit > MAX_BACKLOG:
                raise not_emulated(f"a limit above {MAX_BACKLOG} packets")
        elif word == "rate":
            rate = int(_quantity(words, _RATES, word))
        elif word == "delay":
            delay_s = _quantity(words, _TIMES, "latency")
            jitter_s = _quantity(words, _TIMES, "latency") if _has_number(words) else 0.0
        elif word not in _PERCENTAGES:
            raise not_emulated(f'netem parameter "{word}"')
        elif words[:1] in (["state"], ["gemodel"]):
            raise not_emulated(f'loss model "{words[0]}"')
        else:
            if word == "loss" and words[:1] == ["random"]:
                words.pop(0)
            percent[word] = _percent(words, "loss percent" if word == "loss" else word)
        if word not in ("limit", "rate") and _has_number(words) and _percent(words, word):
            raise not_emulated(f"the correlation of {word}")
    loss, duplicate, reorder, corrupt = (percent.get(name, 0.0) for name in _PERCENTAGES)
    if reorder and not delay_s:
        raise TcError("reordering not possible without specifying some delay")
    impairment = Impairment(loss, "", delay_s, jitter_s, rate, duplicate, reorder, corrupt)
    return ImpairedLink(impairment, rng, limit)


def _tbf(words: list[str], rng: random.Random) -> ImpairedLink:
    units = {"rate": _RATES, "burst": _SIZES, "limit": _SIZES, "latency": _TIMES}
    given: dict[str, float] = {}
    while words:
        word = words.pop(0)
        word = {"buffer": "burst", "maxburst": "burst", "lat": "latency"}.get(word, word)
        if word not in units:
            raise not_emulated(f'tbf parameter "{word}"')
        if word in given:
            raise TcError(f'tbf: duplicate "{word}" specification')
        given[word] = _quantity(words, units[word], word)
    for name in ("rate", "burst"):
        if given.get(name, 0) < 1:
            raise TcError(f'tbf: the "{name}" parameter is mandatory.')
    if ("limit" in given) == ("latency" in given):
        raise TcError('tbf: either "limit" or "latency" is required.')
    rate, burst = int(given["rate"]), int(given["burst"])
    limit = given["limit"] if "limit" in given else rate / 8 * given["latency"] + burst
    return TokenBucket(Impairment(rate=rate), rng, round(limit), burst)


def render(link: ImpairedLink) -> str:
    """Return the parameters as ``tc qdisc show`` prints them."""
    effect = link.impairment
    if isinstance(link, TokenBucket):
        latency_s = (link.limit - link.burst) * 8 / effect.rate
        queue = f"lat {_time(latency_s)}" if latency_s >= 0 else f"limit {format_size(link.limit)}"
        return f"rate {_rate(effect.rate)} burst {format_size(link.burst)} {queue} "
    text = f"limit {link.limit}"
    if effect.delay_s:
        text += f" delay {_time(effect.delay_s)}"
        text += f"  {_time(effect.jitter_s)}" if effect.jitter_s else ""
    for name in _PERCENTAGES:
        text += f" {name} {getattr(effect, name):g}%" if getattr(effect, name) else ""
    text += f" rate {_rate(effect.rate)}" if effect.rate else ""
    return text + (" gap 1" if effect.reorder else "")


def _time(seconds: float) -> str:
    if seconds >= 1:
        return f"{seconds:.3g}s"
    return f"{seconds * 1e3:.3g}ms" if seconds >= 1e-3 else f"{seconds * 1e6:.0f}us"


def _rate(bits: int) -> str:
    for prefix in ("", "K", "M", "G"):
        if bits < 1000 or (bits % 1000 and bits < 1_000_000):
            return f"{bits}{prefix}bit"
        bits //= 1000
    return f"{bits}Tbit"


def format_size(size: int) -> str:
    """Return a number of bytes, in a larger unit if it is close to a multiple."""
    for unit, name, tolerance in ((_MIB, "Mb", _KIB), (_KIB, "Kb", 16)):
        if size >= unit and abs(round(size / unit) * unit - size) < tolerance:
            return f"{round(size / unit)}{name}"
    return f"{size}b"
