"""The httpd image compared with an installed Apache: the same configuration, files and requests."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.bgp.bgp_peers import find
from tests.support.loopback import OWN_PREFIX
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.programs.image_pods import ImagePods

APACHE = find("apache2", "usr/sbin/apache2")
# Debian compiles these into the binary, so they are not modules there.
BUILT_IN = ("unixd", "log_config", "version")
HOST, PORT = f"{OWN_PREFIX}.124.1", 18085
MTIME = 1_525_874_322
FILES = {
    "htdocs/index.html": b"<html>front</html>\n",
    "htdocs/sub/a.txt": b"text\n",
    "htdocs/sub/b c.html": b"x",
    "htdocs/sub/deep/data.json": b"{}",
    "htdocs/sub/.htpasswd": b"secret",
    "htdocs/private/index.html": b"private",
    "htdocs/closed/file": b"no index",
    "htdocs/other/home.htm": b"home",
    "htdocs/missing.html": b"own page",
    "second/index.html": b"second site",
    "more/data.csv": b"1,2",
}
CONFIG = """
ServerName site.example
DocumentRoot "{root}/htdocs"
<Directory />
  Require all denied
</Directory>
<Directory "{root}/htdocs">
  Options Indexes FollowSymLinks
  Require all granted
</Directory>
<Directory "{root}/htdocs/private">
  Require all denied
</Directory>
<Directory "{root}/htdocs/closed">
  Options -Indexes
</Directory>
<Directory "{root}/more">
  Require all granted
  Header set X-From more
</Directory>
<Files ".ht*">
  Require all denied
</Files>
<Location /other>
  DirectoryIndex home.htm
</Location>
<LocationMatch "^/sub/a">
  Header set X-Part a
  Header append X-Part b
</LocationMatch>
DirectoryIndex index.html
Alias /more "{root}/more"
AliasMatch "^/csv/(.*)$" "{root}/more/$1.csv"
Redirect /old /new
Redirect permanent /gone http://other.example/x
Redirect gone /never
RedirectMatch "^/r/(.*)$" "/sub/$1"
RedirectMatch 404 "^/sub/[.]git"
AddType text/csv .csv
Header always set X-Always yes
ErrorDocument 410 "it is gone"
LogFormat "%h %l %u %t \\"%r\\" %>s %b" common
LogFormat "%m %U%q %>s %B %{{User-Agent}}i %v" short
CustomLog /proc/self/fd/1 short
ErrorLog /proc/self/fd/2
<VirtualHost *:{port}>
  ServerName site.example
</VirtualHost>
<VirtualHost *:{port}>
  ServerName second.example
  ServerAlias *.second.example
  DocumentRoot "{root}/second"
  <Directory "{root}/second">
    Require all granted
  </Directory>
  ErrorDocument 404 /index.html
</VirtualHost>
"""
REQUESTS = (
    *("GET /", "HEAD /", "POST /", "OPTIONS /", "DELETE /", "PUT /none", "GET /none"),
    *(
        "GET /sub",
        "GET /sub?x=1",
        "GET /sub/",
        "GET /sub/deep/",
        "GET /sub/a.txt",
        "GET /sub/b%20c.html",
    ),
    *(
        "GET /sub/.htpasswd",
        "GET /sub/a.txt/",
        "GET /private/",
        "GET /private",
        "GET /closed/",
        "GET /closed/file",
    ),
    *("GET /other/", "GET /more/data.csv", "GET /more", "GET /csv/data", "GET /csv/none"),
    *("GET /old", "GET /old/a?b=c", "GET /older", "GET /gone/y", "GET /never", "GET /r/a.txt"),
    *(
        "GET /sub/.git/config",
        "GET /../x",
        "GET /%2e%2e/x",
        "GET /sub%2fa.txt",
        "GET /sub/./deep/../a.txt",
        "GET //sub//a.txt",
    ),
)
HEADERS = (
    "Connection: keep-alive",
    "Range: bytes=0-1",
    'If-None-Match: "5-56bc64cef4880"',
    "If-Modified-Since: Wed, 09 May 2018 13:58:42 GMT",
)
WRONG = (
    *(
        "Foo bar",
        "ServerName",
        "Listen",
        "Listen x",
        "Listen 99999",
        "<Directory /x>",
        "</Directory>",
    ),
    *(
        "<Directory /x>\nRequire all\n</Directory>",
        "Require all granted",
        "Alias /x",
        "ErrorDocument 99 x",
    ),
    *(
        "<Directory /x>\nOptions Foo\n</Directory>",
        "<Directory /x>\nOptions +Indexes None\n</Directory>",
    ),
    *(
        "LoadModule x_module modules/mod_x.so",
        "Include nosuch.conf",
        "<Foo>\n</Foo>",
        "DocumentRoot /nosuch",
    ),
    *(
        "Redirect /a",
        "Header set",
        "Header foo X y",
        "KeepAlive maybe",
        "<VirtualHost>\n</VirtualHost>",
    ),
    *(
        "<Directory /x>\nServerName x\n</Directory>",
        "ProxyPass / http://x/",
        "IncludeOptional no.conf",
    ),
)

pytestmark = pytest.mark.skipif(
    APACHE is None, reason="no Apache: install apache2-bin or set PODWIRE_TEST_BGP"
)


def messages() -> list[str]:
    found = [f"{each} HTTP/1.1\r\nHost: site.example\r\n" for each in REQUESTS]
    found += [f"GET /sub/a.txt HTTP/1.1\r\nHost: site.example\r\n{each}\r\n" for each in HEADERS]
    for host in ("second.example", "a.second.example:80", "unknown"):
        found += [f"GET {path} HTTP/1.1\r\nHost: {host}\r\n" for path in ("/", "/none")]
    return [f"{each}User-Agent: test\r\n\r\n" for each in found]


def masked(answer: bytes, root: str) -> str:
    """Mask the date and Debian's vendor string in a response."""
    text = answer.decode("latin-1").replace(root, "ROOT").replace("(Debian)", "(Unix)")
    text = re.sub(r"(?m)^Date: .*\r$", "Date", text)
    # The order of the methods is another at each start.
    return re.sub(r"(?m)^Allow: (.*)\r$", lambda each: f"Allow {sorted(each[1].split(','))}", text)


@contextlib.contextmanager
def real(root: Path, config: str) -> Iterator[subprocess.Popen[str]]:
    assert APACHE is not None
    (root / "t.conf").write_text(config)
    process = subprocess.Popen(
        [APACHE.path, "-f", str(root / "t.conf"), "-D", "FOREGROUND"],
        env=APACHE.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    try:
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(10)
        assert process.stderr is not None
        process.stderr.close()


def ask(request: str, port: int = PORT) -> bytes:
    import socket

    deadline = time.monotonic() + 60
    while True:
        try:
            client = socket.create_connection((HOST, port), timeout=60)
            break
        except ConnectionRefusedError:
            assert time.monotonic() < deadline
            time.sleep(0.05)
    with client:
        client.sendall(request.encode())
        client.shutdown(socket.SHUT_WR)
        answer = b""
        while part := client.recv(65536):
            answer += part
        return answer


def modules(folder: str, names: str, left_out: tuple[str, ...] = ()) -> str:
    return "".join(
        f"LoadModule {name}_module {folder}/mod_{name}.so\n"
        for name in names.split()
        if name not in left_out
    )


LOADED = "mpm_event authz_core authz_host dir mime autoindex alias headers unixd log_config version"


def debian_modules() -> str:
    assert APACHE is not None
    folder = Path(APACHE.path).parents[1] / "lib/apache2/modules"
    return modules(str(folder), LOADED, BUILT_IN)


def test_both_give_the_same_responses(tmp_path: Path) -> None:
    for name, data in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
        os.utime(tmp_path / name, (MTIME, MTIME))
    config = CONFIG.format(root=tmp_path, port=PORT)
    head = f"ServerRoot {tmp_path}\nListen {PORT}\nPidFile pid\nTypesConfig /etc/mime.types\n"
    on_host = head.replace("Listen ", f"Listen {HOST}:")
    with real(tmp_path, debian_modules() + on_host + config) as process:
        expected = [ask(each) for each in messages()]
    assert process.stdout is not None
    with process.stdout:
        access = process.stdout.read()
    found: list[bytes] = []
    said: list[str] = []
    version = re.search(rb"Apache/([\d.]+)", expected[0])
    assert version is not None

    async def scenario(pods: ImagePods) -> None:
        pods.mounted = {f"{tmp_path}/{name}": (data, MTIME) for name, data in FILES.items()}
        own = modules("modules", LOADED) + head + config
        pods.mounted["/usr/local/apache2/conf/httpd.conf"] = (own.encode(), MTIME)
        pod = pods.run(f"httpd:{version[1].decode()}")
        await pods.until(lambda: "resuming" in pod.log)
        for request in messages():
            reader, writer = await pods.client.open_connection(pod.ip, PORT)
            writer.write(request.encode())
            writer.write_eof()
            found.append(await reader.read())
            writer.close()
        said.append(pod.log)

    in_virtual_time(scenario)
    for request, mine, theirs in zip(messages(), found, expected, strict=True):
        assert masked(mine, str(tmp_path)) == masked(theirs, str(tmp_path)), request
    own_access = [line for line in said[0].splitlines() if " test " in line]
    assert own_access == access.splitlines()


@pytest.mark.parametrize("wrong", WRONG)
def test_both_reject_the_same_lines(wrong: str, tmp_path: Path) -> None:
    root = "/usr/local/apache2"
    head = f"ServerRoot {tmp_path}\nListen 80\nServerName x\n"
    (tmp_path / "logs").mkdir()
    path = tmp_path / "t.conf"
    path.write_text(debian_modules() + "\n" * 3 + head + wrong + "\n")
    assert APACHE is not None
    told = subprocess.run(
        [APACHE.path, "-f", str(path), "-t"], env=APACHE.env, capture_output=True, text=True
    )
    expected = told.stderr.replace(str(path), f"{root}/conf/httpd.conf")
    expected = expected.replace(str(tmp_path), root).replace("apache2:", "httpd:")
    found: list[str] = []

    async def scenario(pods: ImagePods) -> None:
        own = modules("modules", LOADED) + head.replace(str(tmp_path), root) + wrong + "\n"
        pods.mounted = {f"{root}/conf/httpd.conf": (own.encode(), MTIME)}
        pod = pods.run("httpd", "httpd", "-t")
        assert await pod.ended() == told.returncode
        found.append(pod.log)

    in_virtual_time(scenario)
    assert found[0] == expected
