"""Which calls of ``sometimes`` in a file belong to a test."""

import ast

from podwire.testing.search.core.label_calls import SearchedTest, labels_in


def labels(source: str, *classes: str) -> list[str]:
    return [*labels_in(ast.parse(source), SearchedTest("test_this", frozenset(classes)))]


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
"""
    assert labels(source) == ["not named in this file", "not named by a test", "own"]


def test_an_alias_of_the_function_is_recognized() -> None:
    source = "from podwire import run as go, sometimes as st; st(x, 'yes'); go(x, 'no')"
    assert labels(source) == ["yes"]


def test_a_class_of_tests_belongs_to_its_own_tests() -> None:
    source = """
def test_this(): sometimes(x, "function")
class TestBase:
    def helper(self): sometimes(x, "inherited")
    def test_other(self): sometimes(x, "no")
class TestOne(TestBase):
    def test_this(self): sometimes(x, "one")
class TestTwo:
    def test_this(self): sometimes(x, "two")
class Tester:
    def run(self): sometimes(x, "has no tests")
class Pool:
    def get(self): sometimes(x, "is not collected")
    def test_connection(self): pass
"""
    common = ["has no tests", "is not collected"]
    assert labels(source) == ["function", *common]
    assert labels(source, "TestOne", "TestBase") == ["inherited", "one", *common]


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
