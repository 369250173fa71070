"""Expressions of schemas and policies.

``expressions.txt`` has the results of Google's own runtime (cel-expr-python 0.1.4).
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.cel.program import Budget, Program
from podwire.emulator.kube.apimachinery.cel.structs import PatchKeys, patch_structs, to_json
from podwire.emulator.kube.apimachinery.cel.syntax import ExpressionError
from podwire.emulator.kube.apimachinery.cel.types import DYN, Type
from podwire.emulator.kube.apimachinery.cel.values import CelError, TooMuchWorkError, Uint

SELF: dict[str, Any] = {
    "replicas": 3,
    "min": 1,
    "names": ["a", "b", "ccc"],
    "m": {"x": 1, "y": 2},
    "f": 1.5,
    "port": "http",
    "nul": None,
    "flag": True,
    "deep": [{"n": "a", "v": [1, 2]}, {"n": "b", "v": []}],
    "empty": {},
    "text": "Hello, wörld",
    "a-b": 5,
}
LINES = Path(__file__).with_name("expressions.txt").read_text().splitlines()
# Unlike that runtime, kube-apiserver checks constant regular expressions when it compiles.
KUBERNETES_DIFFERS = {"'abc'.matches('(')": "is refused"}


def evaluate(expression: str, budget: Budget | None = None) -> Any:
    return Program(expression, {"self": DYN}).evaluate({"self": SELF}, budget or Budget())


def plain(value: Any) -> Any:
    return int(value) if type(value) is Uint else value


def answer(expression: str) -> str:
    try:
        return repr(plain(evaluate(expression)))
    except CelError:
        return "fails"
    except ExpressionError:
        return "is refused"


def test_results_match_the_official_runtime() -> None:
    found = {expression: answer(expression) for expression in LINES[::2]}
    assert (
        found
        == {
            expression: wanted.strip()
            for expression, wanted in zip(LINES[::2], LINES[1::2], strict=True)
        }
        | KUBERNETES_DIFFERS
    )


@pytest.mark.parametrize(
    ("expression", "wanted"),
    [
        ("quantity('1Gi').isGreaterThan(quantity('1024Mi'))", False),
        ("quantity('500m').add(quantity('1')).compareTo(quantity('1.5'))", 0),
        ("isQuantity('five')", False),
        ("quantity('2k').asInteger()", 2000),
        ("url('https://a.example:81/x?y=1').getPort()", "81"),
        ("url('https://a.example/x?y=1&y=2').getQuery()['y'].size()", 2),
        ("isURL('no url')", False),
        ("ip('10.0.0.1').family()", 4),
        ("ip.isCanonical('2001:DB8::1')", False),
        ("cidr('10.0.0.0/8').containsIP('10.1.2.3')", True),
        ("cidr('10.0.0.0/8').containsCIDR('10.0.0.0/7')", False),
        ("string(cidr('10.1.2.3/16').masked())", "10.1.0.0/16"),
        ("[3, 1, 2].isSorted() || [1, 2].sum() == 3", True),
        ("['b', 'a'].min() + ['b', 'a'].max()", "ab"),
        ("[1, 2, 1].lastIndexOf(1)", 2),
        ("'a1b22'.findAll('[0-9]+')", ["1", "22"]),
        ("'a.Bc'.matches(r'^(?i)[a-z]+(\\.[a-z]+)*$')", True),
        ("sets.equivalent([1, 2], [2, 1, 1])", True),
        ("format.dns1123Label().validate('A_').hasValue()", True),
        ("format.dns1123Label().validate('A_') == null", False),
        ("self.m.all(k, v, k != '' && v > 0)", True),
        ("self.names.transformList(i, n, i > 0, n)", ["b", "ccc"]),
        ("self.a__dash__b", 5),
        ("self.replicas < 3.5", True),
    ],
)
def test_kubernetes_extension_functions(expression: str, wanted: Any) -> None:
    assert evaluate(expression) == wanted


@pytest.mark.parametrize(
    ("expression", "wanted"),
    [
        ("'%x %X'.format([b'az', b'az'])", "'617a 617A'"),
        ("'%x'.format([null])", "fails"),
        ("'%d'.format([1.0 / 0.0])", "fails"),
        ("timestamp(1000000000000).getFullYear()", "fails"),
        ("string(timestamp('9999-12-31T23:59:59Z') + duration('1s'))", "fails"),
        ("['True', 'T', 'FALSE', 'False', 'F'].filter(x, bool(x))", "['True', 'T']"),
        ("bool('tRUE')", "fails"),
        ("'ab'.split('', 5)", "['a', 'b']"),
        ("'abc'.split('', 2)", "['a', 'bc']"),
        ("''.split('', 1)", "[]"),
    ],
)
def test_unusual_arguments_of_standard_functions(expression: str, wanted: str) -> None:
    assert answer(expression) == wanted


def test_errors_include_their_position() -> None:
    names = {"self": Type("object", (), {"replicas": Type("int")})}
    with pytest.raises(ExpressionError) as caught:
        Program("self.replicas > 1 &&\n  self.size > 'a'", names)
    assert str(caught.value) == (
        "ERROR: <input>:2:7: undefined field 'size'\n |   self.size > 'a'\n | ......^"
    )
    for expression in ("self.size", "self.size > 0 || self.width > 0"):
        with pytest.raises(CelError, match=r"^no such key: size$"):
            evaluate(expression)


@pytest.mark.parametrize(
    "expression",
    [
        "[1,2,3,4,5,6,7,8,9,10].all(a, " * 9 + "true" + ")" * 9,
        "[1,2,3,4,5,6,7,8,9,10].map(a, " * 9 + "a" + ")" * 9,
        "'aaaaaaaaaaaaaaaa'" + ".replace('a', 'aaaaaaaaaaaaaaaa')" * 9,
    ],
)
def test_evaluation_cost_is_bounded(expression: str) -> None:
    with pytest.raises(TooMuchWorkError):
        evaluate(expression, Budget(20_000))


# Each list has the one before ten times: little work makes a large value.
LARGE = "['x']" + ".map(x, [x, x, x, x, x, x, x, x, x, x])" * 12


@pytest.mark.parametrize(
    "expression",
    [
        f"{LARGE} == {LARGE}",
        f"{LARGE} in [{LARGE}]",
        f"[{LARGE}].indexOf({LARGE}) == 0",
        f"sets.contains([{LARGE}], [{LARGE}])",
        f"'%s'.format([{LARGE}])",
        f"string({LARGE})",
        f"{{'a': {LARGE}}} != {{'a': {LARGE}}}",
    ],
)
def test_building_large_values_is_charged_to_the_budget(expression: str) -> None:
    with pytest.raises(TooMuchWorkError):
        evaluate(expression, Budget(20_000))


@pytest.mark.slow
def test_deep_expressions_are_rejected() -> None:
    deep = ("(" * 5000 + "1" + ")" * 5000, "!" * 5000 + "true", "[" * 5000, "1" + " + 1" * 5000)
    for expression in deep:
        with pytest.raises(ExpressionError):
            Program(expression, {})
    assert evaluate("self.min == 2 || " * 2000 + "self.min == 1") is True


def made(expression: str, budget: Budget | None = None) -> Any:
    names = {"self": DYN, "jsonpatch": Type("kubernetes.JSONPatchKeys")}
    program = Program(expression, names, patch_structs)
    budget = budget or Budget()
    return to_json(program.evaluate({"self": SELF, "jsonpatch": PatchKeys()}, budget), budget)


@pytest.mark.parametrize(
    ("expression", "wanted"),
    [
        ("Object{}", {}),
        (
            "Object{spec: Object.spec{replicas: self.replicas + 1, ?none: optional.none()}}",
            {"spec": {"replicas": 4}},
        ),
        (
            "Object{spec: Object.spec{ports: self.names.map(n, Object.spec.ports{name: n})}}",
            {"spec": {"ports": [{"name": "a"}, {"name": "b"}, {"name": "ccc"}]}},
        ),
        ("Object{metadata: Object.metadata{labels: {'a': 'b', ?'c': self.?nokey}}}.metadata",
         {"labels": {"a": "b"}}),
        ("[JSONPatch{op: 'test', path: '/a', value: null}]",
         [{"op": "test", "path": "/a", "value": None}]),
        ("'/' + jsonpatch.escapeKey('a.b/c~d')", "/a.b~1c~0d"),
        ("[has(JSONPatch{}.op), has(JSONPatch{op: 'a'}.op), JSONPatch{}.from == '']",
         [False, True, True]),
        ("[Object{a: 1} == Object{a: 1}, Object{a: 1} == Object{a: true}]", [True, False]),
        ("[b'hi', timestamp('2024-01-01T00:00:00Z'), duration('90s'), 2u]",
         ["aGk=", "2024-01-01T00:00:00Z", "90s", 2]),
    ],
)  # fmt: skip
def test_expressions_can_make_objects(expression: str, wanted: Any) -> None:
    assert made(expression) == wanted


@pytest.mark.parametrize(
    ("expression", "wanted"),
    [
        ("self.flag ? Object{} : Object{a: 1}", "Object"),
        ("[JSONPatch{op: 'add'}]", "list(JSONPatch)"),
        ("self.flag ? [] : [JSONPatch{}]", "list(JSONPatch)"),
        ("[JSONPatch{}] + (self.flag ? [JSONPatch{}] : [])", "list(JSONPatch)"),
        ("self.names.map(n, JSONPatch{path: n})", "list(JSONPatch)"),
        ("[?optional.of(JSONPatch{})]", "list(JSONPatch)"),
        ("Object.spec{a: 1}", "Object.spec"),
        ("Object{a: 1}.a", "dyn"),
    ],
)
def test_objects_have_types(expression: str, wanted: str) -> None:
    assert str(Program(expression, {"self": DYN}, patch_structs).result) == wanted


@pytest.mark.parametrize(
    ("expression", "error"),
    [
        ("Objekt{}", "1:7: undeclared reference to 'Objekt' (in container '')"),
        ("JSONPatch{op: 1}", "1:13: expected type of field 'op' is 'string' but provided type is"),
        ("JSONPatch{op: 'a', or: 'b'}", "1:22: undefined field 'or'"),
        ("Object{a 1}", "1:10: Syntax error: mismatched input '1' expecting ':'"),
        ("Object{a: 1", "1:12: Syntax error: mismatched input '<EOF>' expecting ','"),
        ("Object{?a: 1}", "1:10: expected type 'optional_type(dyn)' but found 'int'"),
    ],
)
def test_invalid_objects_are_rejected(expression: str, error: str) -> None:
    with pytest.raises(ExpressionError) as caught:
        Program(expression, {}, patch_structs)
    assert f"ERROR: <input>:{error}" in str(caught.value)


def test_only_some_expressions_make_objects() -> None:
    for expression in ("Object{}", "JSONPatch{}", "jsonpatch.escapeKey('a')"):
        with pytest.raises(ExpressionError, match="undeclared reference to '"):
            Program(expression, {})


def test_object_type_names_must_match_their_field_path() -> None:
    with pytest.raises(ValueError, match="unexpected type name") as caught:
        made("Object{spec: Object.specx{a: [Object.specx.b{}], c: Object.spec.c{}}}")
    assert str(caught.value).splitlines() == [
        f'unexpected type name "{found}", expected "{wanted}", which matches field name path from '
        "root Object type"
        for found, wanted in (("Object.specx", "Object.spec"), ("Object.specx.b", "Object.spec.a"))
    ]


@pytest.mark.parametrize(
    "expression",
    [
        # Each list has the one before ten times: little work makes much text.
        "['" + "x" * 1000 + "']" + ".map(x, [x, x, x, x, x, x, x, x, x, x])" * 8,
        "Object{a: 1.0 / 0.0}",
        "Object{a: {1: 2}}",
        "Object{a: quantity('1')}",
        "[?self.port]",
    ],
)
def test_what_cannot_be_in_an_object_fails(expression: str) -> None:
    with pytest.raises((CelError, TooMuchWorkError)):
        made(expression)
