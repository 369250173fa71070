"""The emulated nginx rejects the same arguments as the real one, with the same messages."""

from __future__ import annotations

import pytest

from tests.support.programs.nginx_rejections import Case, cases, own_words


def test_arguments_are_rejected_with_the_real_nginx_messages() -> None:
    assert [case._replace(words=own_words(case)) for case in cases()] == cases()


@pytest.mark.parametrize(
    "line", ["limit_req zone=a;", "limit_conn a 1;", "limit_rate 5k;", "set $limit_rate 5k;"]
)
def test_a_limit_on_traffic_is_rejected(line: str) -> None:
    case = Case("location", line, "")
    assert "is not emulated: remove it" in own_words(case)
