"""The emulated nginx gives the responses and error lines that a real one gave."""

from __future__ import annotations

import contextlib
import re

import pytest

from podwire.emulator.userland.nginx.default_site import DOCUMENT_ROOT, DefaultSite
from tests.support.programs.nginx_answers import (
    FILES,
    RECORDED,
    OwnServer,
    Pod,
    answered,
    request_bytes,
    shown,
)


@pytest.mark.slow
def test_responses_match_the_real_server() -> None:
    transcript = RECORDED.read_text()
    with contextlib.closing(OwnServer()) as server:
        assert answered(transcript, server) == transcript


def test_the_default_site_evaluates_conditions_like_the_real_server(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pattern = (
        r"(?m)^(18080 GET /(?:a.txt|empty/.keep) \[(?:If-|Range|Host: a/b).*)\n((?:(?:  .*)?\n)+)"
    )
    cases = re.findall(pattern, RECORDED.read_text())
    assert len(cases) > 30
    served, log = [], DefaultSite._log
    monkeypatch.setattr(DefaultSite, "_log", lambda *args: served.append(log(*args)))
    with contextlib.closing(Pod()) as pod:
        pod.run({f"{DOCUMENT_ROOT}/{name}": text for name, text in FILES.items()})
        answers = [shown(pod.ask("80", request_bytes(request)[1])) for request, _ in cases]
        pod.stop()
    assert len(served) == len(cases)
    for (request, recorded), answer in zip(cases, answers, strict=True):
        wanted = re.sub(r"(?m)^  ", "", recorded).removesuffix(" (no-eol)\n")
        if ".keep" in request:  # the sites have different default types
            answer, wanted = answer.splitlines()[0], wanted.splitlines()[0]
        assert answer == wanted, request
