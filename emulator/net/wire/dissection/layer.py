"""The result of dissecting a packet: a tree of layers."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.emulator.net.wire.messages import ProtocolMessage

# The protocol of bytes that are not decoded: application data, ciphertext or a damaged header.
OPAQUE: Final = "data"
IP_VERSIONS: Final = ("IPv4", "IPv6")
ICMP_VERSIONS: Final = ("ICMP", "ICMPv6")


class Layer(NamedTuple):
    """A header or message, and the layers that it carries.

    ``data`` includes the payload, and starts at ``offset`` in the dissected bytes.  The messages of
    one payload each span all of it.  ``summary`` is one line of printable text, without the
    protocol's name.  ``error`` says why a receiver would reject the layer.
    """

    protocol: str
    summary: str
    fields: Mapping[str, Any]
    offset: int
    data: bytes
    header_length: int
    children: tuple[Layer, ...] = ()
    error: str = ""
    message: ProtocolMessage | None = None

    @property
    def length(self) -> int:
        """The number of bytes, including the payload."""
        return len(self.data)

    @property
    def payload(self) -> Span:
        """What follows the header."""
        return Span(self.data[self.header_length :], self.offset + self.header_length)

    @property
    def messages(self) -> tuple[ProtocolMessage, ...]:
        """The messages of control protocols, including those in tunnels."""
        return tuple(each.message for each in self.walk() if each.message is not None)

    def walk(self) -> Iterator[Layer]:
        """Yield this layer and all that it carries, from the outside in."""
        yield self
        for child in self.children:
            yield from child.walk()

    def find(self, *protocols: str) -> Layer | None:
        """Return the outermost header of one of the protocols."""
        return next((each for each in self.walk() if each._is_header(protocols)), None)

    def child(self, *protocols: str) -> Layer | None:
        """Return the header that follows this one, if it is of one of the protocols."""
        return next((each for each in self.children if each._is_header(protocols)), None)

    def tunneled(self) -> Iterator[Layer]:
        """Yield the outermost IP packets in the payload, except for those that ICMP quotes."""
        for child in self.children:
            if child._is_header(IP_VERSIONS):
                yield child
            elif child.protocol not in ICMP_VERSIONS:
                yield from child.tunneled()

    def carrying(self, *children: Layer) -> Layer:
        """Return this layer with the layers of its payload, which is opaque if there are none."""
        if not children and self.payload.data:
            children = (self.payload.opaque(),)
        return self._replace(children=children)

    def _is_header(self, protocols: tuple[str, ...]) -> bool:
        # A plug-in can give its messages any protocol name, but they lack the header's fields.
        return self.protocol in protocols and self.message is None


class Span(NamedTuple):
    """Bytes that are yet to be decoded, and their position in the dissected bytes."""

    data: bytes
    offset: int = 0

    def layer(self, protocol: str, summary: str, header_length: int, /, **fields: object) -> Layer:
        """Return a layer that covers these bytes."""
        values = MappingProxyType(fields)
        return Layer(protocol, summary, values, self.offset, self.data, header_length)

    def opaque(self, error: str = "") -> Layer:
        """Return a layer for bytes that cannot be decoded."""
        size = len(self.data)
        return self.layer(OPAQUE, error or f"length {size}", size)._replace(error=error)
