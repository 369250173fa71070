"""The arguments of nginx's directives: sizes, times, numbers and words.

nginx checks them as soon as it has read the directive.  ``check_arguments`` validates those that do
not depend on other directives; ``values.py`` validates the rest.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.nginx.core.syntax import Directive

# Directives with one argument of a kind.
_KINDS: Final = {
    "time": """proxy_connect_timeout proxy_read_timeout proxy_send_timeout
        proxy_next_upstream_timeout timer_resolution worker_shutdown_timeout accept_mutex_delay
        keepalive_time send_timeout client_body_timeout client_header_timeout lingering_time
        lingering_timeout resolver_timeout auth_delay proxy_cache_lock_age
        proxy_cache_lock_timeout""",
    "seconds": "open_file_cache_valid ssl_session_timeout",
    "number": """proxy_next_upstream_tries worker_rlimit_nofile worker_aio_requests
        keepalive_requests proxy_headers_hash_max_size proxy_headers_hash_bucket_size
        types_hash_max_size types_hash_bucket_size open_file_cache_min_uses max_ranges
        server_names_hash_max_size server_names_hash_bucket_size map_hash_max_size
        map_hash_bucket_size proxy_cache_min_uses referer_hash_bucket_size referer_hash_max_size
        max_headers http2_max_concurrent_pushes http2_max_concurrent_streams min_delete_depth
        http2_streams_index_size variables_hash_max_size variables_hash_bucket_size""",
    "size": """sendfile_max_chunk client_body_buffer_size postpone_output gzip_min_length
        read_ahead client_header_buffer_size proxy_limit_rate postpone_gzipping
        subrequest_output_buffer_size proxy_send_lowat mp4_buffer_size mp4_max_buffer_size
        ssi_min_file_chunk ssi_value_length ssl_buffer_size proxy_buffer_size
        proxy_busy_buffers_size proxy_max_temp_file_size proxy_temp_file_write_size
        gzip_hash gzip_window http2_body_preread_size http2_chunk_size
        http2_recv_buffer_size""",
    "offset": """client_max_body_size worker_rlimit_core directio_alignment
        proxy_cache_max_range_offset""",
    "rate": "limit_rate limit_rate_after",
    "buffers": "gzip_buffers output_buffers proxy_buffers large_client_header_buffers "
    "gunzip_buffers",
    "code": "limit_conn_status limit_req_status",
}
# Directives whose only argument is one of some words.
_CHOICES: Final = {
    "on off build": "server_tokens",
    "on off always": "lingering_close gzip_static",
    "on off clean": "client_body_in_file_only",
    "off exact before": "if_modified_since",
    "html xml json jsonp": "autoindex_format",
    "all any": "satisfy",
    "stop abort": "debug_points",
    "1.0 1.1": "proxy_http_version gzip_http_version",
    "info notice warn error": "limit_req_log_level limit_conn_log_level",
}
# Directives whose arguments are some of these words.
_SETS: Final = {
    "x-accel-redirect x-accel-expires x-accel-limit-rate x-accel-buffering x-accel-charset "
    "expires cache-control set-cookie vary": "proxy_ignore_headers",
    "none msie6 safari": "keepalive_disable",
    "sslv2 sslv3 tlsv1 tlsv1.1 tlsv1.2 tlsv1.3": "ssl_protocols proxy_ssl_protocols",
    "error timeout invalid_header non_idempotent http_500 http_502 http_503 http_504 http_403 "
    "http_404 http_429 updating off": "proxy_next_upstream",
    "error timeout invalid_header updating http_500 http_502 http_503 http_504 http_403 http_404 "
    "http_429 off": "proxy_cache_use_stale",
    "off expired no-cache no-store private no_last_modified no_etag auth any": "gzip_proxied",
    "get head post": "proxy_cache_methods",
}
_TIME: Final = r" *(\d+w *)?(\d+d *)?(\d+h *)?(\d+m *)?(\d+s *)?(\d+ms *)?(\d+ *)?"
_SECONDS: Final = r" *(\d+y *)?(\d+M *)?(\d+w *)?(\d+d *)?(\d+h *)?(\d+m *)?(\d+s *)?(\d+ *)?"
# What the argument must match, and nginx's error otherwise.
_FORMS: Final = {
    "time": (_TIME, '"{name}" directive invalid value'),
    "seconds": (_SECONDS, '"{name}" directive invalid value'),
    "number": (r"\d+", '"{name}" directive invalid number'),
    "size": (r"\d+[kKmM]?", '"{name}" directive invalid value'),
    "offset": (r"\d+[kKmMgG]?", '"{name}" directive invalid value'),
    "rate": (r"\d+[kKmM]?|.*\$.*", '"{name}" directive invalid value'),
    "code": (r"\d+", '"{name}" directive invalid number'),
}
_OTHER_FORMS: Final = {
    "worker_processes": (r"auto|\d+", '"{name}" directive invalid value'),
    "worker_priority": (r"-?\d+", '"{name}" directive invalid number'),
    "worker_connections": (r"\d+", 'invalid number "{value}"'),
    "use": ("epoll|poll|select", 'invalid event type "{value}"'),
    "keepalive": (r"0*[1-9]\d*", 'invalid value "{value}" in "{name}" directive'),
    "directio": (r"off|\d+[kKmMgG]?", '"{name}" directive invalid value'),
    "gzip_comp_level": (r"\d+", '"{name}" directive invalid number'),
}
_RANGES: Final = {
    "gzip_comp_level": (1, 9),
    "limit_conn_status": (400, 599),
    "limit_req_status": (400, 599),
}
_ACCESS: Final = "(user|group|all):(r|w|rw)"
# The parameters of directives that have several, and nginx's error for any other.
_PARAMETERS: Final = {
    "open_file_cache": (r"off|max=\d+|inactive=\d+(ms|[smhdwMy])?", 'invalid "{name}" parameter'),
    "open_log_file_cache": (
        r"off|(max|min_uses)=\d+|(inactive|valid)=\d+(ms|[smhdwMy])?",
        'invalid "{name}" parameter',
    ),
    "dav_access": (_ACCESS, "invalid value"),
    "proxy_store_access": (_ACCESS, "invalid value"),
    "disable_symlinks": (r"on|off|if_not_owner|from=.+", "invalid parameter"),
    "ssl_session_cache": (
        r"off|none|builtin(:\d+)?|shared:[^:]+:\d+[kKmM]?",
        "invalid session cache",
    ),
}
_CACHE_PATH: Final = (
    r"(levels|keys_zone)=.*|(use_temp_path|purger)=(on|off)|(inactive|min_free|max_size)=\d+\w*"
    r"|(manager|loader|purger)_(files|sleep|threshold)=\d+\w*"
)
_LEVELS: Final = ("debug", "info", "notice", "warn", "error", "crit", "alert", "emerg")
# Eight pages.
_MIN_ZONE_BYTES: Final = 32768
_MIN_POOL_BYTES: Final = 112
_POOL_STEP_BYTES: Final = 16


def _by_name(groups: dict[str, str]) -> dict[str, str]:
    return {name: key for key, names in groups.items() for name in names.split()}


_KIND_OF: Final = _by_name(_KINDS)
_CHOICE_OF: Final = _by_name(_CHOICES)
_SET_OF: Final = _by_name(_SETS)


def check_arguments(directive: Directive) -> None:
    """Raise ConfigError for an argument that nginx rejects."""
    name, args = directive.name, directive.args
    if special := _SPECIAL.get(name):
        special(directive)
    elif _KIND_OF.get(name) == "buffers":
        if not re.fullmatch(r"0*[1-9]\d*", args[0]) or not re.fullmatch(
            r"0*[1-9]\d*[kKmM]?", args[1]
        ):
            raise directive.error(f'"{name}" directive invalid value')
    elif form := _OTHER_FORMS.get(name) or _FORMS.get(_KIND_OF.get(name, "")):
        for value in args:
            if not value.strip() or not re.fullmatch(form[0], value):
                raise directive.error(form[1].format(name=name, value=value))
    elif name in _CHOICE_OF or name in _SET_OF:
        known = (_CHOICE_OF.get(name) or _SET_OF[name]).split()
        for value in args:
            if value.lower() not in known:
                raise directive.error(f'invalid value "{value}"')
    elif name in _PARAMETERS:
        pattern, text = _PARAMETERS[name]
        for value in args:
            if not re.fullmatch(pattern, value):
                raise directive.error(f'{text.format(name=name)} "{value}"')
    if name in _RANGES:
        low, high = _RANGES[name]
        if not low <= int(args[0]) <= high:
            raise directive.error(f"value must be between {low} and {high}")


def _keepalive_timeout(directive: Directive) -> None:
    """Validate the timeout, and the optional time for the Keep-Alive header."""
    if not all(value.strip() and re.fullmatch(_TIME, value) for value in directive.args):
        raise directive.error('"keepalive_timeout" directive invalid value')


def _worker_cpu_affinity(directive: Directive) -> None:
    for mask in directive.args:
        wrong = "" if mask == "auto" else mask.strip("01")
        if wrong:
            raise directive.error(f'invalid character "{wrong[-1]}" in "worker_cpu_affinity"')


def _aio(directive: Directive) -> None:
    if directive.args == ("on",):
        raise directive.error('"aio on" is unsupported on this platform')
    if not re.fullmatch(r"off|threads(=.+)?", directive.args[0]):
        raise directive.error('"aio" directive invalid value')


def _pool_size(directive: Directive) -> None:
    if not re.fullmatch(_FORMS["size"][0], directive.args[0]):
        raise directive.error(f'"{directive.name}" directive invalid value')
    if bytes_of(directive.args[0]) < _MIN_POOL_BYTES:
        raise directive.error(f"the pool size must be no less than {_MIN_POOL_BYTES}")
    if bytes_of(directive.args[0]) % _POOL_STEP_BYTES:
        raise directive.error(f"the pool size must be a multiple of {_POOL_STEP_BYTES}")


def _proxy_redirect(directive: Directive) -> None:
    if len(directive.args) == 1 and directive.args[0] not in ("off", "default"):
        raise directive.error(f'invalid parameter "{directive.args[0]}"')


def _limit_zone(directive: Directive) -> None:
    """``limit_req_zone`` and ``limit_conn_zone``."""
    for value in directive.args[1:]:
        key, _, given = value.partition("=")
        if key == "zone":
            if not re.fullmatch(r"[^:]+:\d+[kKmM]?", given):
                raise directive.error(f'invalid zone size "{value}"')
            if bytes_of(given.rpartition(":")[2]) < _MIN_ZONE_BYTES:
                raise directive.error(f'zone "{value}" is too small')
        elif key == "rate" and directive.name == "limit_req_zone":
            if not re.fullmatch(r"0*[1-9]\d*r/[sm]", given):
                raise directive.error(f'invalid rate "{value}"')
        else:
            raise directive.error(f'invalid parameter "{value}"')


def _cache_path(directive: Directive) -> None:
    for value in directive.args[1:]:
        key, _, given = value.partition("=")
        if key == "keys_zone" and not re.fullmatch(r"[^:]+:\d+[kKmM]?", given):
            raise directive.error(f'invalid keys zone size "{value}"')
        if key == "levels" and not re.fullmatch(r"[12](:[12]){0,2}", given):
            raise directive.error(f'invalid "levels" "{value}"')
        if not re.fullmatch(_CACHE_PATH, value):
            raise directive.error(f'invalid parameter "{value}"')
    if not any(value.startswith("keys_zone=") for value in directive.args):
        raise directive.error('"proxy_cache_path" must have "keys_zone" parameter')


def _limit_req(directive: Directive) -> None:
    for value in directive.args:
        key, _, given = value.partition("=")
        if key in ("burst", "delay"):
            if not re.fullmatch(r"0*[1-9]\d*", given):
                raise directive.error(f'invalid {key} value "{value}"')
        elif value != "nodelay" and (key != "zone" or not given):
            raise directive.error(f'invalid parameter "{value}"')
    if not any(value.startswith("zone=") for value in directive.args):
        raise directive.error('"limit_req" must have "zone" parameter')


def _limit_conn(directive: Directive) -> None:
    number = directive.args[1]
    if not re.fullmatch(r"0*[1-9]\d*", number):
        raise directive.error(f'invalid number of connections "{number}"')


def _upstream_zone(directive: Directive) -> None:
    name, *sizes = directive.args
    for size in sizes:
        if not re.fullmatch(r"\d+[kKmM]?", size):
            raise directive.error(f'invalid zone size "{size}"')
        if bytes_of(size) < _MIN_ZONE_BYTES:
            raise directive.error(f'zone "{name}" is too small')


def _cache_valid(directive: Directive) -> None:
    *statuses, time = directive.args
    if not time.strip() or not re.fullmatch(_SECONDS, time):
        raise directive.error(f'invalid time value "{time}"')
    for status in statuses:
        if status != "any" and not (status.isdigit() and 100 <= int(status) <= 599):
            raise directive.error(f'invalid status "{status}"')


def _add_header(directive: Directive) -> None:
    if directive.args[2:] not in ((), ("always",)):
        raise directive.error(f'invalid parameter "{directive.args[2]}"')


def _access_log(directive: Directive) -> None:
    for value in directive.args[2:]:
        key, _, given = value.partition("=")
        if key == "buffer" and not re.fullmatch(_FORMS["size"][0], given):
            raise directive.error(f'invalid buffer size "{given}"')
        if key == "gzip" and not re.fullmatch("[1-9]?", given):
            raise directive.error(f'invalid compression level "{given}"')
        if key == "flush" and not re.fullmatch(_TIME, given):
            raise directive.error(f'invalid flush time "{given}"')
        if key not in ("buffer", "gzip", "flush", "if"):
            raise directive.error(f'invalid parameter "{value}"')


def _listen(directive: Directive) -> None:
    for value in directive.args[1:]:
        key, _, given = value.partition("=")
        if key in ("backlog", "fastopen", "setfib") and not re.fullmatch(r"0*[1-9]\d*", given):
            raise directive.error(f'invalid {key} "{value}"')
        if key in ("rcvbuf", "sndbuf") and not re.fullmatch(_FORMS["size"][0], given):
            raise directive.error(f'invalid {key} "{value}"')
        if key == "so_keepalive" and not re.fullmatch(r"on|off|\w*:\w*:\d*", given):
            raise directive.error(f'invalid so_keepalive value: "{given}"')


def _error_log(directive: Directive) -> None:
    for level in directive.args[1:]:
        if level not in _LEVELS:
            raise directive.error(f'invalid log level "{level}"')


_SPECIAL: Final[dict[str, Callable[[Directive], None]]] = {
    "keepalive_timeout": _keepalive_timeout,
    "worker_cpu_affinity": _worker_cpu_affinity,
    "aio": _aio,
    "connection_pool_size": _pool_size,
    "request_pool_size": _pool_size,
    "http2_pool_size": _pool_size,
    "proxy_redirect": _proxy_redirect,
    "limit_req_zone": _limit_zone,
    "limit_conn_zone": _limit_zone,
    "proxy_cache_path": _cache_path,
    "limit_req": _limit_req,
    "limit_conn": _limit_conn,
    "zone": _upstream_zone,
    "proxy_cache_valid": _cache_valid,
    "add_header": _add_header,
    "error_log": _error_log,
    "access_log": _access_log,
    "listen": _listen,
}

_UNITS: Final = {
    "ms": 0.001, "s": 1, "": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800, "M": 2592000,
    "y": 31536000,
}  # fmt: skip


def seconds_of(text: str) -> float:
    """The time ``1h 30m`` or ``500ms`` in seconds; raises UsageError."""
    if not text.strip() or not (re.fullmatch(_TIME, text) or re.fullmatch(_SECONDS, text)):
        raise UsageError("invalid value")
    return sum(
        int(number) * _UNITS[unit] for number, unit in re.findall(r"(\d+)(ms|[smhdwMy]?)", text)
    )


def is_whole_seconds(text: str) -> bool:
    """Return whether a text is a time without milliseconds."""
    return bool(text.strip() and re.fullmatch(_SECONDS, text))


def bytes_of(text: str) -> int:
    """The size ``10m`` or ``8k`` in bytes."""
    unit = text[-1].lower()
    return int(text.rstrip("kKmMgG")) << {"k": 10, "m": 20, "g": 30}.get(unit, 0)
