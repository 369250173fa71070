"""The emulated nginx against an installed one: the same configurations and requests."""

from __future__ import annotations

import contextlib
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.programs.nginx_answers import (
    NGINX,
    NO_NGINX,
    RECORDED,
    OwnServer,
    RealServer,
    answered,
    configuration,
    request_bytes,
)
from tests.support.programs.nginx_rejections import cases, real_words

FAILING = """
upstream two { server 127.0.0.1:18084; server 127.0.0.1:18083; }
upstream down { server 127.0.0.1:18084 down; }
server {
  listen 18080;
  server_name s.example;
  location /dead { proxy_pass http://127.0.0.1:18084; }
  location /two { proxy_pass http://two/x; }
  location /down { proxy_pass http://down; }
  location /deny { deny all; }
  location /small { client_max_body_size 2; }
  location /loop { rewrite ^ /loop last; }
  location /cycle { recursive_error_pages on; try_files /no /cycle; }
  location /named { error_page 404 @none; return 404; }
  location /variable { set $name nosuch; proxy_pass http://$name; }
  location /zero { rewrite ^ ? last; }
  location /quiet { log_not_found off; }
  location /level { error_log stderr crit; }
}
"""
REQUESTS = (
    *("GET /dead?a", "GET /two", "GET /two", "GET /down", "GET /deny", "POST /small <abcd"),
    *("GET /none", "GET /empty/", "GET /nodir/", "GET /docs/guide.html/x", "GET /loop"),
    *("GET /cycle", "GET /named", "GET /variable", "GET /zero", "GET /quiet", "GET /level"),
)

pytestmark = pytest.mark.skipif(not NGINX, reason=NO_NGINX)


def test_both_give_the_same_responses() -> None:
    told = subprocess.run([NGINX, "-v"], capture_output=True, text=True, check=True).stderr
    version = re.search(r"nginx/([\d.]+)", told)
    assert version is not None, told
    transcript = RECORDED.read_text()
    with contextlib.closing(OwnServer(version[1])) as own:
        emulated = answered(transcript, own)
    with contextlib.closing(RealServer()) as real:
        assert emulated == answered(transcript, real)


def test_both_log_the_same_errors() -> None:
    with contextlib.closing(OwnServer()) as own, contextlib.closing(RealServer()) as real:
        for server in (own, real):
            assert not server.start(configuration("config", FAILING))
            for request in REQUESTS:
                server.ask(*request_bytes(f"18080 {request}"))
        own.stop()
        assert own.errors() == real.errors()
        assert len(own.errors()) >= len(REQUESTS) - 3


def test_both_reject_the_same_arguments() -> None:
    with ThreadPoolExecutor(2) as pool:
        told = pool.map(real_words, cases())
        anew = [case._replace(words=next(told)) for case in cases()]
    assert anew == cases()
