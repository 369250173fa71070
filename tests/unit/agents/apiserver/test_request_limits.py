"""Small requests that would expand into large ones are rejected before they do."""

from __future__ import annotations

import pytest

from podwire.agents.apiserver.protocol.body import decode
from podwire.agents.apiserver.protocol.negotiate import (
    MAX_WARNINGS_CHARS,
    YAML,
    add_warnings,
    respond,
)
from podwire.agents.apiserver.protocol.patching import JSON_PATCH, apply_patch
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.status import StatusError

# Each line expands to nine times the previous one.
MULTIPLYING = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n" + "".join(
    f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 10)
)
MULTIPLYING_MERGES = "a0: &a0 {x: 1}\n" + "".join(
    f"a{n}: &a{n} {{<<: [{', '.join([f'*a{n - 1}'] * 9)}]}}\n" for n in range(1, 10)
)


def test_copies_of_a_json_patch_cannot_double_an_object_for_ever() -> None:
    double = ",".join(
        f'{{"op": "copy", "from": "/data", "path": "/data/copy{number}"}}' for number in range(25)
    )
    old = {"data": {"key": "x" * 1000}}
    with pytest.raises(StatusError) as found:
        apply_patch(JSON_PATCH, f"[{double}]".encode(), old, CONFIG_MAP)
    assert found.value.code == 422
    assert "accumulated size increase of copy operations" in str(found.value.__cause__)
    assert old == {"data": {"key": "x" * 1000}}


def test_copies_below_the_limit_are_made() -> None:
    patch = b'[{"op": "copy", "from": "/data/a", "path": "/data/b"}]'
    assert apply_patch(JSON_PATCH, patch, {"data": {"a": "1"}}, CONFIG_MAP) == {
        "data": {"a": "1", "b": "1"}
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [MULTIPLYING, MULTIPLYING_MERGES, f"a: &a {'x' * 100_000}\nb: [{'*a,' * 200}]"],
    ids=["lists", "merges", "long text"],
)
def test_excessive_aliases_are_rejected_wherever_yaml_is_read(text: str) -> None:
    with pytest.raises(StatusError, match="document contains excessive aliasing"):
        decode(text.encode(), YAML, CONFIG_MAP)
    with pytest.raises(UsageError, match="document contains excessive aliasing"):
        load_yaml(text)


def test_a_value_that_contains_itself_is_rejected() -> None:
    with pytest.raises(UsageError, match="anchor value contains itself"):
        load_yaml("a: &a {b: [1, *a]}")


def test_the_aliases_people_write_are_read() -> None:
    assert load_yaml("a: &a {x: 1}\nb: [*a, *a]\nc: {<<: *a, y: 2}") == [
        {"a": {"x": 1}, "b": [{"x": 1}, {"x": 1}], "c": {"x": 1, "y": 2}}
    ]


def test_warnings_are_truncated_as_upstream_does() -> None:
    def sent(warnings: list[str]) -> list[str]:
        add_warnings(response := respond({}), warnings)
        return response.headers.getall("Warning")

    few = sent(["x" * 300, "y", "y"])
    assert few == [f'299 - "{"x" * 300}"', '299 - "y"']
    many = sent([f"{n:0300}" for n in range(1000)])
    assert many == [f'299 - "{f"{n:0300}"[:256]}"' for n in range(MAX_WARNINGS_CHARS // 256)]


@pytest.mark.parametrize("value", ["!!bool x", '!!int ""', "!!timestamp x"])
def test_a_yaml_value_that_does_not_fit_its_tag_is_a_bad_request(value: str) -> None:
    with pytest.raises(StatusError, match="error converting YAML to JSON"):
        decode(f"a: {value}".encode(), YAML, CONFIG_MAP)
