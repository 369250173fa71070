"""hosts.toml, login keys and challenges are read as containerd and the kubelet read them."""

from __future__ import annotations

import pytest

from podwire.emulator.host.oci.core.documents import ImageError
from podwire.emulator.host.oci.core.hosts import (
    Endpoint,
    certificate_endpoint,
    default_endpoint,
    parse_hosts,
)
from podwire.emulator.host.oci.core.logins import (
    DOCKER_LOGIN,
    Helper,
    Login,
    helper_for,
    logins_for,
)
from podwire.emulator.host.oci.core.registries import Challenge, retry_delay, shares_credentials


@pytest.mark.parametrize(
    ("host", "url"),
    [
        ("docker.io", "https://registry-1.docker.io/v2"),
        ("localhost:5000", "http://localhost:5000/v2"),
        ("[::1]:5000", "http://[::1]:5000/v2"),
        ("127.example", "https://127.example/v2"),
    ],
)
def test_only_loopback_defaults_to_plain_http(host: str, url: str) -> None:
    assert default_endpoint(host).url == url


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ('server = "m.example"', "https://m.example/v2"),
        ('server = "http://m.example/v2/"', "http://m.example/v2"),
        ('server = "https://m.example/cache"', "https://m.example/cache/v2"),
        ('[host."https://m.example/v2/hub"]\noverride_path = true', "https://m.example/v2/hub"),
        ('[host."https://m.example"]\noverride_path = true', "https://m.example"),
        ("skip_verify = true", "https://r.example/v2"),
    ],
)
def test_the_api_root_follows_from_the_url(text: str, url: str) -> None:
    assert parse_hosts("r.example", text, "/d")[0][0].url == url


def test_every_key_of_a_host_is_read() -> None:
    text = """
        [host."https://m"]
        ca = ["a.pem", "/b.pem"]
        client = [["c.cert", "c.key"], "d.pem"]
        capabilities = ["Pull"]
        dial_timeout = "500ms"
        skip_verfy = true
        header = {x = ["1", "2"]}
    """
    mirror = Endpoint(
        "https://m/v2",
        ca=("/d/a.pem", "/b.pem"),
        client=(("/d/c.cert", "/d/c.key"), ("/d/d.pem", "/d/d.pem")),
        capabilities=frozenset({"pull"}),
        headers=(("x", "1"), ("x", "2")),
        connect_s=0.5,
    )
    assert parse_hosts("r.example", text, "/d") == (
        [mirror, Endpoint("https://r.example/v2")],
        ["skip_verfy"],
    )
    found = certificate_endpoint("r.example", "/d", ["ca.crt", "c.cert", "c.key", "notes"])
    assert (found.ca, found.client) == (("/d/ca.crt",), (("/d/c.cert", "/d/c.key"),))


@pytest.mark.parametrize(
    "text",
    [
        *("server = 1", "x", "host = 3", "host.a = 3", 'server = "ftp://a"', 'server = "a:b"'),
        *('skip_verify = "false"', 'capabilities = ["pul"]', "ca = [1]", 'dial_timeout = "1"'),
    ],
)
def test_a_wrong_hosts_file_is_rejected(text: str) -> None:
    with pytest.raises(ImageError, match=r"^/d/hosts.toml: "):
        parse_hosts("r.example", text, "/d")


@pytest.mark.parametrize(
    ("key", "repository", "applies"),
    [
        (DOCKER_LOGIN, "docker.io/library/a", True),
        ("index.docker.io", "docker.io/me/a", True),
        ("https://registry-1.docker.io/v2/", "docker.io/me/a", True),
        ("http://r.example:5000/", "r.example:5000/a", True),
        ("https://r.example/v2", "r.example/a", True),
        ("*.example", "r.example/a", True),
        ("r.example/team", "r.example/team/a", True),
        ("r.example/team", "r.example/team2/a", False),
        ("r.example", "r.example:5000/a", False),
        ("*.example", "a.r.example/a", False),
        ("r.example", "r.example.other/a", False),
        (DOCKER_LOGIN, "r.example/a", False),
    ],
)
def test_login_keys(key: str, repository: str, applies: bool) -> None:
    found = logins_for(repository, {"auths": {key: {"auth": "bWU6YTpiYw"}}})
    assert found == ([Login("me", "a:bc")] if applies else [])


def test_the_most_specific_login_comes_first() -> None:
    keys = ("*.example", "r.example", "r.example/team")
    auths = {key: {"auth": "", "username": key} for key in keys} | {"https://r.example": {}}
    assert [each.user for each in logins_for("r.example/team/a", auths)] == [*reversed(keys)]


def test_a_helper_is_asked_about_the_key_of_the_login() -> None:
    config = {"credsStore": "all", "credHelpers": {"a.example": "a"}, "auths": {"https://b": {}}}
    assert helper_for("a.example", config) == Helper("a", "a.example")
    assert helper_for("b", config) == Helper("all", "https://b")
    assert helper_for("docker.io", config) == Helper("all", DOCKER_LOGIN)


def test_challenges() -> None:
    found = Challenge.parse("Negotiate", 'bearer Realm="https://a/t", service=s,scope="p:a,b q"')
    assert found.realm == "https://a/t"
    assert found.query("x") == [("service", "s"), ("scope", "p:a,b"), ("scope", "q")]
    with pytest.raises(ImageError, match="unsupported authentication scheme"):
        Challenge.parse("Digest x")


def test_retry_after_is_honoured_up_to_a_limit() -> None:
    assert [retry_delay(1, each) for each in ("", "2", "21600", "soon")] == [0.1, 2, 10, 0.1]


def test_credentials_stay_with_their_server() -> None:
    assert shares_credentials("http://a/x", "https://a/y")
    for other in ("http://a/", "https://a:444/", "https://b.a/"):
        assert not shares_credentials("https://a/", other)
