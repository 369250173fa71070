"""tcpdump's text for the dissected payloads of TCP and UDP.

``verbose`` counts ``-v``.  ``cut`` counts the bytes at the end that were not captured, and that
the layers have as zeros.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.wire.dissection.applications import DNS_PORT, HTTP_PORTS
from podwire.emulator.net.wire.dissection.dissector import ports_of
from podwire.emulator.userland.shell.commands.net.bgp_text import BGP_PORT, bgp_text

if TYPE_CHECKING:
    from podwire.emulator.net.wire.dissection.applications import DnsRecord
    from podwire.emulator.net.wire.dissection.layer import Layer

_TIME_UNITS: Final = (("w", 604800), ("d", 86400), ("h", 3600), ("m", 60), ("s", 1))
_RCODES: Final = {1: " FormErr", 2: " ServFail", 3: " NXDomain", 4: " NotImp", 5: " Refused"}


def tcp_payload_text(segment: Layer, verbose: int, cut: int) -> str:
    """Return what follows the length of a segment, such as ``: HTTP: GET / HTTP/1.1``."""
    if not segment.children:
        return ""
    if http := segment.child("HTTP"):
        return _http(http, verbose, cut)
    if verbose and BGP_PORT in ports_of(segment):
        data = segment.payload.data
        return bgp_text(data[: len(data) - cut], dumps=verbose > 1)
    name = ": HTTP" if HTTP_PORTS.intersection(ports_of(segment)) else ""
    return name + _messages(segment, verbose, cut)


def udp_payload_text(datagram: Layer, brief: str, verbose: int, cut: int) -> str:
    """Return what follows the ports of a datagram; ``brief`` is the text for unknown contents."""
    if cut and DNS_PORT in ports_of(datagram):
        return " [|domain]"
    if dns := datagram.child("DNS"):
        return _dns(dns, verbose)
    return brief + _messages(datagram, verbose, cut)


def _messages(transport: Layer, verbose: int, cut: int) -> str:
    """Return a line for each message of the protocols that have no format of their own."""
    return "".join(f"\n\t{each}" for each in transport.messages) if verbose and not cut else ""


def _http(http: Layer, verbose: int, cut: int) -> str:
    *lines, rest = http.fields["lines"]
    unread = len(http.payload.data)
    if rest or unread:
        lines.append(f"{rest if unread == cut else ''} [|http]")
    if not verbose:
        return f": HTTP: {lines[0]}"
    return f": HTTP, length: {http.length}" + "".join(f"\n\t{line}" for line in lines)


def _dns(dns: Layer, verbose: int) -> str:
    """Return a text like ``51243+ A? web.default.svc.cluster.local. (47)``."""
    fields = dns.fields
    flags, questions = fields["flags"], fields["questions"]
    answers, authority, additional = (
        [_record(each, verbose) for each in fields[section]]
        for section in ("answers", "authority", "additional")
    )
    if fields["udp_size"] is not None:
        additional.append(f". OPT UDPsize={fields['udp_size']}{' DO' if 'DO' in flags else ''}")
    text = str(fields["id"])
    if "QR" not in flags:
        text += "+" if "RD" in flags else ""
        text += f" [{len(additional)}au]" if additional else ""
        words = [text, *questions]
    else:
        text += _RCODES.get(fields["rcode"], "")
        text += "*" if "AA" in flags else ""
        text += "" if "RA" in flags else "-"
        text += "|" if "TC" in flags else ""
        words = [text, *(f"q: {each}" for each in questions if verbose > 1)]
        words += [f"{len(answers)}/{len(authority)}/{len(additional)}", ", ".join(answers)]
    for label, records in (("ns", authority), ("ar", additional)):
        if records and verbose > 1:
            words.append(f"{label}: {', '.join(records)}")
    return " ".join(filter(None, [*words, f"({dns.length})"]))


def _record(record: DnsRecord, verbose: int) -> str:
    text = f"{record.name} " if verbose else ""
    if verbose > 2:
        left, ttl = record.ttl, ""
        for unit, seconds in _TIME_UNITS:
            count, left = divmod(left, seconds)
            ttl += f"{count}{unit}" if count else ""
        text += f"[{ttl or '0s'}] "
    match record.type, record.value.split():
        case "SRV", [priority, weight, port, target] if priority.isdigit():
            return f"{text}SRV {target}:{port} {priority} {weight}"
        case "SOA", _ if not verbose:
            return f"{text}SOA"
        case _:
            return f"{text}{record.type} {record.value}"
