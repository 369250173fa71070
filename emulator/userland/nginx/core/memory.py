"""Validates sizes that depend on each other, and required shared memory zones.

nginx checks both after reading the entire ``http`` block, and reports its last line.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.core.arguments import bytes_of

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.scope import Scope
    from podwire.emulator.userland.nginx.core.syntax import Directive

_PAGE: Final = "4k"
_LARGEST: Final = 'the maximum of the value of "proxy_buffer_size" and one of the "proxy_buffers"'


def check_proxy_buffers(scope: Scope, http: Directive) -> None:
    """Raise ConfigError if the buffers of a server or location do not fit each other."""
    given = scope.one("proxy_buffers")
    number, size = given.args if given else ("8", _PAGE)
    count, each = int(number), bytes_of(size)
    largest = max(bytes_of(scope.word("proxy_buffer_size", _PAGE)), each)
    end = http._replace(line=http.last_line)
    if count < 2:
        raise end.error('there must be at least 2 "proxy_buffers"')
    busy = scope.word("proxy_busy_buffers_size")
    busy_bytes = bytes_of(busy) if busy else 2 * largest
    if busy_bytes < largest:
        raise end.error(f'"proxy_busy_buffers_size" must be equal to or greater than {_LARGEST}')
    if busy_bytes > (count - 1) * each:
        raise end.error(
            '"proxy_busy_buffers_size" must be less than the size of all "proxy_buffers" '
            "minus one buffer"
        )
    written = scope.word("proxy_temp_file_write_size")
    if written and bytes_of(written) < largest:
        raise end.error(f'"proxy_temp_file_write_size" must be equal to or greater than {_LARGEST}')
    most = scope.word("proxy_max_temp_file_size")
    if most and 0 < bytes_of(most) < largest:
        raise end.error(
            '"proxy_max_temp_file_size" must be equal to zero to disable temporary files usage '
            f"or must be equal to or greater than {_LARGEST}"
        )


class Zones:
    """The shared memory of caches: what is defined, and what is used."""

    def __init__(self) -> None:
        self._defined: set[str] = set()
        self._caches: dict[str, None] = {}

    def note(self, directive: Directive) -> None:
        """Take a directive that defines or uses a zone."""
        names = [
            value.partition(":")[0]
            for key, _, value in (word.partition("=") for word in directive.args)
            if key == "keys_zone"
        ]
        match directive.name, directive.args:
            case "proxy_cache_path", _:
                self._defined |= set(names)
            case "proxy_cache", (name,) if name != "off" and "$" not in name:
                self._caches[name] = None

    def finish(self, http: Directive) -> None:
        """Raise ConfigError for a zone that is not defined."""
        for name in self._caches:
            if name not in self._defined:
                end = http._replace(line=http.last_line)
                raise end.error(f'"proxy_cache" zone "{name}" is unknown')
