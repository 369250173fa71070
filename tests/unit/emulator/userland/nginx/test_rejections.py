"""The emulated nginx rejects the same arguments as the real one, with the same messages."""

from __future__ import annotations

from tests.support.programs.nginx_rejections import cases, own_words


def test_arguments_are_rejected_with_the_real_nginx_messages() -> None:
    assert [case._replace(words=own_words(case)) for case in cases()] == cases()
