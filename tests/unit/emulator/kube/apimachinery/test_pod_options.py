"""The options of logs and connections; the values are those of kube-apiserver 1.34."""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qsl

import pytest
from multidict import MultiDict

from podwire.emulator.kube.apimachinery.pod_options import (
    PodAttachOptions,
    PodExecOptions,
    PodLogOptions,
    PodPortForwardOptions,
    from_object,
)
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.status import StatusError

NEW_YEAR = 1577836800


def parameters(text: str) -> MultiDict[str]:
    return MultiDict(parse_qsl(text, keep_blank_values=True))


def log(text: str) -> PodLogOptions:
    return decode(PodLogOptions, parameters(text)).validated("web")


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        ("follow=True&previous=&timestamps=no", "follow=true&previous=true&timestamps=true"),
        ("follow=FALSE&container=c&insecureSkipTLSVerifyBackend=True", ""),
        ("tailLines=0&tailLines=2&limitBytes=%2B5", "tailLines=0&limitBytes=5"),
        ("sinceTime=2020-01-01T01:00:00.7%2B01:00", "sinceTime=2020-01-01T00:00:00Z"),
        ("sinceTime=", "sinceTime=0001-01-01T00:00:00Z"),
    ],
)
def test_the_kubelet_gets_canonical_log_options(given: str, sent: str) -> None:
    assert log(given).for_kubelet() == parse_qsl(sent)


@pytest.mark.parametrize(
    ("given", "code", "text"),
    [
        ("sinceTime=2020-01-01", 400, 'parsing time "2020-01-01"'),
        ("sinceTime=2020-13-01T00:00:00Z", 400, "month"),
        ("sinceTime=9999-12-31T23:59:59-01:00", 400, "out of range"),
        ("sinceTime=2020-01-01T00:00:00Z&sinceSeconds=1", 422, "at most one of"),
        ("sinceSeconds=0", 422, "sinceSeconds: Invalid value: 0: must be greater than 0"),
        ("tailLines=-1", 422, "tailLines: Invalid value: -1"),
        ("limitBytes=0", 422, "limitBytes: Invalid value: 0"),
        ("stream=All", 422, 'PodLogOptions "web" is invalid: stream: Forbidden'),
    ],
)
def test_invalid_log_options_are_rejected(given: str, code: int, text: str) -> None:
    with pytest.raises(StatusError, match=text) as raised:
        log(given)
    assert raised.value.code == code


@pytest.mark.parametrize(
    ("given", "age_s"),
    [
        ("", 0),
        ("sinceSeconds=5", 5),
        ("sinceSeconds=9223372036854775807", 0),
        ("sinceTime=2019-12-31T23:59:00Z", 60),
        ("sinceTime=2020-01-01T00:00:00Z", 1e-6),
        ("sinceTime=2020-01-01T00:01:00Z", -60),
        ("sinceTime=null", 0),
    ],
)
def test_the_age_of_the_oldest_line(given: str, age_s: float) -> None:
    assert log(given).max_age_s(NEW_YEAR) == age_s


@pytest.mark.parametrize(
    ("kind", "given", "admitted", "sent"),
    [
        (
            PodExecOptions,
            "command=a&command=&stdin=True&tty=True&stderr=False&output=1",
            {"command": ["a", ""], "stdin": True, "tty": True},
            "command=a&command=&input=1&tty=1",
        ),
        (PodExecOptions, "stdout=1", {"command": None, "stdout": True}, "output=1"),
        (PodAttachOptions, "stderr=true&command=a", {"stderr": True}, "error=1"),
        (PodPortForwardOptions, "ports=80,81,82", {"ports": [80, 81, 82]}, "port=80,81,82"),
    ],
)
def test_what_admission_and_the_kubelet_get(
    kind: Any, given: str, admitted: dict[str, Any], sent: str
) -> None:
    options = decode(kind, parameters(given))
    assert options.as_object() == admitted
    assert from_object(kind, admitted).for_kubelet() == list(parameters(sent).items())
    assert kind.from_kubelet(parameters(sent)) == options


@pytest.mark.parametrize(
    ("kind", "given", "text"),
    [
        (PodExecOptions, "output=1", "at least 1 command"),
        (PodExecOptions, "command=a&stdout=true&output=true", "at least 1 of stdin"),
        (PodAttachOptions, "error=1&tty=1", "at least 1 of stdin"),
        (PodPortForwardOptions, "ports=80", "is required"),
        (PodPortForwardOptions, "port=80," + "81," * 31 + "82", "1 to 32 times"),
        (PodPortForwardOptions, "port=0", "must be > 0"),
        (PodPortForwardOptions, "port=80&port=", "invalid syntax"),
        (PodPortForwardOptions, "port=65536", "out of range"),
    ],
)
def test_the_kubelet_rejects_an_unusable_connection(kind: Any, given: str, text: str) -> None:
    with pytest.raises(StatusError, match=text) as raised:
        kind.from_kubelet(parameters(given)).validated()
    assert raised.value.code == 400
