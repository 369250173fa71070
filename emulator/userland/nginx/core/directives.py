"""nginx's directives: their allowed contexts, argument counts and support in Podwire.

The table lists those of the modules in the official image.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.nginx.core.arguments import check_arguments

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.nginx.core.syntax import Directive

# The contexts by their letters below; "if" and "limit_except" are blocks as well.
_CONTEXTS: Final = {
    "M": "main",
    "E": "events",
    "H": "http",
    "S": "server",
    "L": "location",
    "U": "upstream",
    "s": "if in server",
    "l": "if in location",
    "x": "limit_except",
}
# How a directive is treated, contexts, number of arguments, names.  ``used`` has its effect;
# ``quiet`` has none that an emulated server could show; ``warn`` is left out with a warning, as
# answers stay the same without it; ``refuse`` would mislead if it were left out.
# ``limit`` restricts traffic, and is rejected unless it is 0.
# A name with ``{`` opens a block, one with ``?`` takes only ``on`` and ``off``.
_TABLE: Final = """
used   S,L       0-1 stub_status
used   M         0   events{ http{
used   H         0   server{
used   S,L       1-2 location{
used   H         1   upstream{
used   H         2   map{
used   H,S,L     0   types{
used   L         1+  limit_except{
used   S,L       1+  if{
used   M         1   daemon? pid worker_processes worker_shutdown_timeout
used   E         1   worker_connections
used   M,H,S,L   1+  error_log
used   U         1+  server
used   U         0   ip_hash least_conn
used   S         1+  listen server_name
used   H,S       1   ignore_invalid_headers? underscores_in_headers?
used   H,S       2   large_client_header_buffers
used   H,S,L,l   1   root charset
used   L         1   alias
used   H,S,L     1+  index proxy_next_upstream resolver
used   H,S,L     1   resolver_timeout
used   S,L       2+  try_files
used   S,L,s,l   1-2 return
used   S,L,s,l   2-3 rewrite
used   S,L,s,l   0   break
used   S,L,s,l   2   set
used   H,S,L,l   2+  error_page
used   H,S,L     1   recursive_error_pages? proxy_http_version proxy_connect_timeout
used   H,S,L     1   proxy_read_timeout proxy_method proxy_pass_request_headers?
used   H,S,L     1   proxy_pass_request_body? proxy_intercept_errors? proxy_hide_header
used   H,S,L     1   proxy_pass_header proxy_next_upstream_tries client_max_body_size
used   H,S,L     1   default_type server_tokens absolute_redirect? port_in_redirect?
used   H,S,L     1   server_name_in_redirect? etag? log_not_found? autoindex?
used   H,S,L     1   autoindex_exact_size? autoindex_format autoindex_localtime?
used   H,S,L     1   proxy_ignore_client_abort?
used   L         0   internal
used   L,l,x     1   proxy_pass
used   H,S,L     2   proxy_set_header
used   H,S,L     1-2 proxy_redirect
used   H,S,L,l   2-3 add_header
used   H,S,L,l   1-2 expires
used   H         2+  log_format
used   H,S,L,l,x 1+  access_log
used   H,S       1   merge_slashes?
used   H,S,L,x   1   allow deny
quiet  M         1   master_process? lock_file pcre_jit? timer_resolution worker_priority
quiet  M         1   worker_rlimit_nofile worker_rlimit_core working_directory
quiet  M         1   env
quiet  M         1-2 user
quiet  M         1+  worker_cpu_affinity
quiet  E         1   accept_mutex? accept_mutex_delay multi_accept? use
quiet  E         1   worker_aio_requests debug_connection
quiet  U         1   keepalive_requests keepalive_timeout keepalive_time keepalive
quiet  H,S,L     1   proxy_send_timeout proxy_buffering? proxy_buffer_size
quiet  H,S,L     1   proxy_busy_buffers_size proxy_request_buffering? proxy_max_temp_file_size
quiet  H,S,L     1   proxy_temp_file_write_size proxy_socket_keepalive?
quiet  H,S,L     1   proxy_headers_hash_max_size
quiet  H,S,L     1   proxy_headers_hash_bucket_size proxy_next_upstream_timeout
quiet  H,S,L     1   proxy_force_ranges? tcp_nopush? tcp_nodelay? aio directio
quiet  H,S,L     1   sendfile_max_chunk send_timeout client_body_timeout client_body_buffer_size
quiet  H,S,L     1   lingering_close lingering_time lingering_timeout reset_timedout_connection?
quiet  H,S,L     1   keepalive_requests keepalive_time client_body_in_file_only
quiet  H,S,L     1   client_body_in_single_buffer? postpone_output types_hash_max_size
quiet  H,S,L     1   types_hash_bucket_size msie_padding? gzip_comp_level
quiet  H,S,L     1   gzip_http_version gzip_min_length gzip_vary? gzip_static
quiet  H,S,L     1   open_file_cache_valid open_file_cache_min_uses open_file_cache_errors?
quiet  H,S,L     1   log_subrequest? max_ranges chunked_transfer_encoding? if_modified_since
quiet  H,S,L     1   read_ahead
quiet  H,S,L     1+  proxy_ignore_headers gzip_types gzip_disable gzip_proxied charset_types
quiet  H,S,L,l   1   sendfile? gzip?
quiet  H,S       1   client_header_timeout client_header_buffer_size
quiet  H,S       1   connection_pool_size request_pool_size
quiet  H         1   server_names_hash_max_size server_names_hash_bucket_size map_hash_max_size
quiet  H         1   map_hash_bucket_size variables_hash_max_size variables_hash_bucket_size
quiet  H,S,L     1-4 client_body_temp_path open_log_file_cache proxy_temp_path
quiet  H,S,L     1-2 disable_symlinks keepalive_disable keepalive_timeout open_file_cache
quiet  H,S,L     2   gzip_buffers output_buffers proxy_buffers
quiet  H,S,L,s,l 1   rewrite_log? uninitialized_variable_warn?
quiet  M         2-3 thread_pool
quiet  U         1-2 zone
quiet  H,S,L     1   proxy_ssl_server_name? proxy_ssl_session_reuse? proxy_ssl_ciphers
quiet  H,S,L     1+  proxy_ssl_protocols
warn   H         2+  proxy_cache_path
warn   H,S,L     1+  proxy_cache_valid proxy_cache_bypass proxy_no_cache proxy_cache_use_stale
warn   H,S,L     1+  proxy_cache_methods
limit  H,S,L,l   1   limit_rate
limit  H,S,L     1   proxy_limit_rate
warn   H,S,L,l   1   limit_rate_after
limit  H,S,L     2   limit_conn
warn   H,S,L     1   limit_conn_status limit_req_log_level limit_req_status proxy_cache
warn   H,S,L     1   proxy_cache_background_update? proxy_cache_key proxy_cache_lock?
warn   H,S,L     1   proxy_cache_min_uses proxy_cache_revalidate?
warn   H         2   limit_conn_zone
limit  H,S,L     1-3 limit_req
warn   H         3   limit_req_zone
warn   H,S       1   ssl_ciphers ssl_dhparam ssl_ecdh_curve ssl_prefer_server_ciphers?
warn   H,S       1   ssl_session_tickets? ssl_session_timeout ssl_stapling? ssl_stapling_verify?
used   H,S       1+  ssl_protocols
warn   H,S       1-2 ssl_session_cache
refuse U         1+  hash random
refuse H,S,L     1+  proxy_bind proxy_cookie_path proxy_cookie_domain
refuse H,S,L     1+  set_real_ip_from
used   H,S       1   ssl_certificate ssl_certificate_key
warn   H,S       1   http2
refuse H,S       1   ssl_client_certificate
refuse H,S       1   ssl_verify_client ssl? ssl_trusted_certificate ssl_password_file
used   H,S,L,x   1   auth_basic auth_basic_user_file
used   H,S,L     1   satisfy
refuse L,l       1   fastcgi_pass uwsgi_pass scgi_pass grpc_pass memcached_pass
refuse L         0   mp4 flv empty_gif
refuse L         1+  dav_methods
refuse H         1+  geo{ split_clients{ js_import perl_modules
refuse M         0   stream{ mail{
refuse M         1   load_module
quiet  M         1   debug_points
quiet  H,S,L     1+  addition_types dav_access
quiet  H,S,L     1+  proxy_store_access
quiet  H,S,L     1+  ssi_types
quiet  H,S,L     1+  sub_filter_types
warn   H,S       1+  ssl_stapling_responder
refuse H,S,L     1+  userid_flags
refuse H,S,L     1+  ancient_browser
refuse H,S,L     1+  modern_browser
refuse H,S,L     1+  proxy_cookie_flags
refuse H,S       1+  ssl_ocsp_responder
refuse S,L       1+  valid_referers
refuse H         2   charset_map{
refuse M         1   ssl_engine
refuse H,S,L     1   proxy_set_body proxy_store proxy_ssl_verify? proxy_ssl_certificate
refuse H,S,L     1   proxy_ssl_trusted_certificate proxy_ssl_name auth_request mirror
refuse H,S,L     1   add_before_body add_after_body ssi? real_ip_header real_ip_recursive? userid
refuse H,S,L     1   userid_domain userid_expires userid_mark userid_name userid_p3p
refuse H,S,L     1   userid_path userid_service ancient_browser_value modern_browser_value
refuse H,S,L     1   override_charset? source_charset post_action proxy_ssl_certificate_key
refuse H,S,L     1   proxy_ssl_crl proxy_ssl_password_file proxy_ssl_verify_depth http2_push
refuse H,S,L     1   secure_link_md5 secure_link_secret
refuse H,S,L     2   auth_request_set sub_filter add_trailer proxy_ssl_conf_command
refuse L         1   secure_link random_index? slice
quiet  H,S,L     1   aio_write? directio_alignment gunzip? gzip_hash gzip_no_buffer? gzip_window
quiet  H,S,L     1   postpone_gzipping msie_refresh? open_file_cache_events?
quiet  H,S,L     1   subrequest_output_buffer_size proxy_send_lowat referer_hash_bucket_size
quiet  H,S,L     1   referer_hash_max_size auth_delay create_full_put_path? min_delete_depth
quiet  H,S,L     1   mirror_request_body? mp4_buffer_size mp4_max_buffer_size
quiet  H,S,L     1   mp4_start_key_frame? ssi_ignore_recycled_buffers? ssi_last_modified?
quiet  H,S,L     1   ssi_min_file_chunk ssi_silent_errors? ssi_value_length
quiet  H,S,L     1   sub_filter_last_modified? sub_filter_once?
quiet  H,S,L     2   gunzip_buffers
quiet  H,S       1   max_headers http2_body_preread_size http2_chunk_size http2_idle_timeout
quiet  H,S       1   http2_max_concurrent_pushes http2_max_concurrent_streams
quiet  H,S       1   http2_max_field_size http2_max_header_size http2_max_requests
quiet  H,S       1   http2_push_preload? http2_recv_buffer_size http2_recv_timeout
quiet  H,S       1   http2_pool_size http2_streams_index_size
warn   H,S,L     1   proxy_cache_convert_head? proxy_cache_lock_age proxy_cache_lock_timeout
warn   H,S,L     1   proxy_cache_max_range_offset limit_conn_dry_run? limit_conn_log_level
warn   H,S,L     1   limit_req_dry_run?
warn   H,S       1   ssl_buffer_size ssl_early_data? ssl_session_ticket_key ssl_stapling_file
warn   H,S       2   ssl_conf_command
refuse H,S       1   ssl_reject_handshake? ssl_ocsp ssl_ocsp_cache ssl_verify_depth ssl_crl
"""
_REASONS: Final = {
    "load_module": "the emulated nginx has no dynamic modules",
}


class _Rule(NamedTuple):
    treatment: str
    contexts: frozenset[str]
    least: int
    most: int
    block: bool
    flag: bool


def _rules() -> dict[tuple[str, bool], _Rule]:
    """The table by name and by whether the directive is that of an upstream."""
    rules: dict[tuple[str, bool], _Rule] = {}
    for line in _TABLE.split("\n")[1:-1]:
        treatment, letters, count, *names = line.split()
        contexts = frozenset(_CONTEXTS[letter] for letter in letters.split(","))
        match = re.fullmatch(r"(\d)(\+|-(\d))?", count)
        assert match is not None, line
        most = 10_000 if match[2] == "+" else int(match[3] or match[1])
        for name in names:
            bare = name.rstrip("{?")
            rules[bare, letters == "U"] = _Rule(
                treatment, contexts, int(match[1]), most, name.endswith("{"), name.endswith("?")
            )
    return rules


_RULES: Final = _rules()
# Settings of protocols whose ``…_pass`` is rejected; without that they have no effect.
_OTHER_PROTOCOLS: Final = ("fastcgi_", "uwsgi_", "scgi_", "grpc_", "memcached_")
_OTHER_RULE: Final = _Rule(
    "quiet", frozenset(("http", "server", "location")), 1, 10_000, block=False, flag=False
)
# The blocks whose content is free text.
_FREE: Final = ("types", "map")


def checker(warn: Callable[[str], None]) -> Callable[[Directive, str, bool], str]:
    """Return a ``Reader``'s ``check``; ``warn`` gets a line for each ignored directive's name."""
    warned: set[str] = set()

    def check(directive: Directive, context: str, has_block: bool) -> str:
        name = directive.name
        rule = _RULES.get((name, context == "upstream")) or _RULES.get((name, False))
        if rule is None and name.startswith(_OTHER_PROTOCOLS):
            rule = _OTHER_RULE
        if rule is None:
            known = (name, True) in _RULES
            what = f'"{name}" directive is not allowed here' if known else ""
            raise directive.error(what or f'unknown directive "{name}"')
        if context not in rule.contexts:
            raise directive.error(f'"{name}" directive is not allowed here')
        if has_block and not rule.block:
            raise directive.error(f'directive "{name}" is not terminated by ";"')
        if rule.block and not has_block:
            raise directive.error(f'directive "{name}" has no opening "{{"')
        if rule.treatment == "refuse" and directive.args != ("off",):
            reason = next((text for key, text in _REASONS.items() if key in name), "")
            raise directive.error(f'"{name}" directive is not emulated{reason and ": "}{reason}')
        if not rule.least <= len(directive.args) <= rule.most:
            raise directive.error(f'invalid number of arguments in "{name}" directive')
        if rule.flag and directive.args[0].lower() not in ("on", "off"):
            raise directive.error(
                f'invalid value "{directive.args[0]}" in "{name}" directive, '
                'it must be "on" or "off"'
            )
        check_arguments(directive)
        if rule.treatment == "limit" and directive.args != ("0",):
            raise directive.error(
                f'"{name}" directive is not emulated: remove it to serve without that limit'
            )
        if rule.treatment == "warn" and name not in warned:
            warned.add(name)
            warn(str(directive.error(f'"{name}" directive is not emulated, ignored')))
        if not has_block or name in _FREE:
            return ""
        return f"if in {context}" if name == "if" else name

    return check
