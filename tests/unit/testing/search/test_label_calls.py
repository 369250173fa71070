"""Which calls of ``sometimes`` in a file belong to a test."""

import ast

from podwire.emulator.testing.search.core.label_calls import labels_in


def labels(source: str) -> list[str]:
    return [*labels_in(ast.parse(source), "test_this")]


def test_only_literal_strings_in_the_place_of_the_label_are_labels() -> None:
    source = """
sometimes("condition", "second", "third"); sometimes(x, 1); sometimes(condition="x", label="key")
other(x, "no"); podwire.other(x, "no"); wrapper(podwire.sometimes(x, "nested")); sometimes(x, name)
"""
    assert labels(source) == ["second", "key", "nested"]


def test_labels_are_found_except_in_other_tests() -> None:
    source = """
def handler(): sometimes(x, "not named in this file"); helper()
def helper(): sometimes(x, "not named by a test"); handler()
async def test_this(): sometimes(True, "own")
async def test_other(): sometimes(True, "other"); test_this()
class TestMore:
    def helper(self): sometimes(True, "method")
    def test_more(self): sometimes(True, "other")
"""
    assert labels(source) == ["not named in this file", "not named by a test", "own", "method"]


def test_what_only_other_tests_use_is_omitted() -> None:
    source = """
def shared(): sometimes(x, "shared"); deep()
def deep(): sometimes(x, "deep"); shared()
def theirs(): sometimes(x, "no"); Server()
class Server:
    def handle(self): sometimes(x, "no"); theirs()
def argument(): sometimes(x, "argument")
def marked(): sometimes(x, "marked")
def listed(): sometimes(x, "listed")
def their_fixture(): sometimes(x, "no")
CASES = [listed]

@usefixtures("marked")
def test_this(argument): shared()
def test_other(argument, marked, their_fixture): shared(); theirs(); listed()
"""
    assert labels(source) == ["shared", "deep", "argument", "marked", "listed"]
