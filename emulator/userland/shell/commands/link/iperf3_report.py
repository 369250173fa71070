"""The measurements of iperf3's streams, and the lines that show them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

RULE: Final = "- - - - - - - - - - - - - - - - - - - - - - - - -\n"
_HEAD: Final = "[ ID] Interval           Transfer     Bitrate"
_LOSS_HEAD: Final = f"{_HEAD}         Jitter    Lost/Total Datagrams\n"


@dataclass(slots=True)
class Totals:
    """What one end of a stream has counted; for a receiver, ``packets`` includes the lost ones."""

    octets: int = 0
    packets: int = 0
    lost: int = 0
    retransmits: int = 0
    jitter_s: float = 0.0
    cwnd: int = 0

    def since(self, before: Totals) -> Totals:
        """Return the counts of an interval."""
        return replace(
            self,
            octets=self.octets - before.octets,
            packets=self.packets - before.packets,
            lost=self.lost - before.lost,
            retransmits=self.retransmits - before.retransmits,
        )


def total(streams: list[Totals]) -> Totals:
    """Return the figures of the line ``[SUM]``."""
    return Totals(
        sum(each.octets for each in streams),
        sum(each.packets for each in streams),
        sum(each.lost for each in streams),
        sum(each.retransmits for each in streams),
        sum(each.jitter_s for each in streams) / len(streams),
    )


def _scaled(value: float, base: int, unit: str) -> str:
    power = 0
    while value >= base and power < 4:
        value, power = value / base, power + 1
    digits = 2 if value < 9.995 else 1 if value < 99.95 else 0
    return f"{value:4.{digits}f} {('', 'K', 'M', 'G', 'T')[power]}{unit}"


def heading(*, udp: bool, sending: bool, final: bool = False) -> str:
    """Return the column titles of the intervals, or of the summary."""
    if udp:
        return f"{_HEAD}         Total Datagrams\n" if sending and not final else _LOSS_HEAD
    return _HEAD + (f"         Retr{'' if final else '  Cwnd'}\n" if sending else "\n")


def line(
    name: str, span: tuple[float, float], counts: Totals, *, udp: bool, sending: bool, final: bool
) -> str:
    """Return one row, for the seconds of ``span``."""
    start, end = span
    rate = counts.octets * 8 / (end - start) if end > start else 0.0
    text = f"[{name:>3}] {start:6.2f}-{end:<6.2f} sec  {_scaled(counts.octets, 1024, 'Bytes')}  "
    text += f"{_scaled(rate, 1000, 'bits/sec')}  "
    if udp and sending and not final:
        text += f"{counts.packets}  "
    elif udp:
        percent = 100 * counts.lost / counts.packets if counts.packets else 0
        text += f"{counts.jitter_s * 1000:5.3f} ms  {counts.lost}/{counts.packets} "
        text += f"({percent:.{3 if percent >= 99.5 else 2}g}%)  "
    elif sending:
        window = "" if final or name == "SUM" else f"{_scaled(counts.cwnd, 1024, 'Bytes')}"
        text += f"{counts.retransmits:3d}   {window:10}"
    else:
        text += " " * 16
    return text + ("" if not final else "sender" if sending else "receiver") + "\n"
