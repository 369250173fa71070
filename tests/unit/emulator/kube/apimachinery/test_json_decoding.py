"""JSON of objects: every input is decoded faithfully, or rejected with a message."""

from __future__ import annotations

import json
import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.apiserver.protocol.patching import MERGE, apply_patch
from podwire.agents.apiserver.storage.entries import Entry
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.objects import dump_json, parse_json
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.support.strategies import UNICODE

texts = st.text(UNICODE, max_size=4)
documents = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(1 << 63), (1 << 64) - 1)
    | st.floats(allow_nan=False, allow_infinity=False)
    | texts,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(texts, inner, max_size=3),
    max_leaves=12,
)


@given(documents)
def test_a_document_is_read_as_it_was_written(document: object) -> None:
    written = dump_json(document)
    assert json.loads(written) == document
    for read in (parse_json, strict.load_json, strict.load_patch):
        assert read(written) == document
        assert read(json.dumps(document, indent=1).encode()) == document


def test_keys_stay_in_their_order_and_text_as_it_is() -> None:
    text = '{"z":"é\u2028<&>","a":{"c":1,"b":[]}}'
    assert dump_json(parse_json(text.encode())) == text.encode()


@pytest.mark.parametrize(
    "text",
    [
        '{"a":1,"a":1}',
        '{"a":1, "a":2}',
        '{"x":"\\"a\\":","a":1,"a":2}',
        '{"a":1,"b":"\\ud800","a":2}',
        '{"a":1,"\\u0061":2}',
    ],
)
def test_a_repeated_key_is_never_missed(text: str) -> None:
    found = strict.load_json(text.encode())
    assert found.repeated == ("a",)


def test_a_lone_surrogate_becomes_the_replacement_character() -> None:
    """As in Go, so that all clients can read what is stored."""
    for read in (parse_json, strict.load_json, strict.load_patch):
        value = dump_json({"metadata": read(b'{"name":"a\\ud800"}')})
        assert value == '{"metadata":{"name":"a\ufffd"}}'.encode()
        assert Entry("a", value, 7).obj["metadata"]["name"] == "a\ufffd"
    # As earlier releases stored it.
    assert parse_json(b'"\xed\xa0\x80"') == "\ud800"


def test_large_numbers_are_read_as_go_reads_them() -> None:
    digits = b"123456789012345678901234567890"
    assert parse_json(digits) == float(digits)
    # The check of types is to see what was sent.
    assert strict.load_json(digits) == int(digits)
    assert dump_json(int(digits)) == digits


@pytest.mark.parametrize("number", ["NaN", "Infinity", "-Infinity", "1e999", "-1e999"])
def test_numbers_that_are_invalid_in_json_are_rejected(number: str) -> None:
    data = f'{{"a":{number}}}'.encode()
    with pytest.raises(strict.DecodeError, match=r"json: cannot unmarshal|looking for beginning"):
        strict.load_json(data)
    with pytest.raises(StatusError, match="error decoding patch: "):
        apply_patch(MERGE, data, {}, CONFIG_MAP)
    assert json.loads(dump_json({"a": math.nan})) == {"a": None}


@pytest.mark.parametrize("depth", [200, 300, 900, 2000, 100_000])
def test_deeply_nested_documents_are_parsed_or_rejected(depth: int) -> None:
    data = b'{"a":' * depth + b"1" + b"}" * depth
    for read in (strict.load_json, strict.load_patch):
        try:
            found = read(data)
        except strict.DecodeError:
            assert depth > 300
            continue
        if depth <= 300:
            assert dump_json(found) == data


@pytest.mark.parametrize(
    ("spec", "bits"),
    [
        ('{"priority":%d}', 32),
        ('{"activeDeadlineSeconds":%d}', 64),
        ('{"securityContext":{"supplementalGroups":[%d]}}', 64),
        ('{"containers":[{"livenessProbe":{"tcpSocket":{"port":%d}}}]}', 32),
    ],
)
def test_an_integer_must_fit_its_type(spec: str, bits: int) -> None:
    def check(number: int) -> list[str]:
        pod = strict.load_json(f'{{"spec":{spec % number}}}'.encode())
        return strict.check(pod, "core.v1.Pod", shapes(), strict=True)

    bound = 1 << (bits - 1)
    assert check(bound - 1) == check(-bound) == []
    for number in (bound, -bound - 1):
        with pytest.raises(strict.DecodeError, match=f"number {number} into .* type int{bits}$"):
            check(number)


def test_the_spec_cache_does_not_hide_errors_in_similar_pods() -> None:
    def findings(spec: str) -> list[str]:
        pod = strict.load_json(f'{{"spec":{spec}}}'.encode())
        return strict.check(pod, "core.v1.Pod", shapes(), strict=True)

    right = '{"containers":[{"name":"a","resources":{"limits":{"cpu":"1"}}}]}'
    for _ in range(2):
        assert findings(right) == []
        assert right.encode() in shapes().known_specs
        assert findings(right.replace('"name":"a"', '"name":"a","name":"a"')) == [
            'duplicate field "spec.containers[0].name"'
        ]
        assert findings(right.replace('"name"', '"nam":1,"name"')) == [
            'unknown field "spec.containers[0].nam"'
        ]
        with pytest.raises(strict.DecodeError, match="cannot unmarshal number"):
            findings(right.replace('"a"', "1"))
    for number in range(2 * strict.MAX_KNOWN_SPECS):
        assert findings(f'{{"hostname":"h{number}"}}') == []
    assert len(shapes().known_specs) <= strict.MAX_KNOWN_SPECS
