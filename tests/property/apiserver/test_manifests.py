"""Any manifest is stored and shown, or rejected with a message; stored objects break no reader."""

from __future__ import annotations

import contextlib
import gzip
import json
import random
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.agents.apiserver import definitions
from podwire.agents.apiserver.protocol import body
from podwire.agents.apiserver.protocol.negotiate import JSON, PROTOBUF, YAML
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubeproxy.core.model import read_service
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.lifecycle import prepare_create
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.apimachinery.table import TableOptions, table
from tests.property.apiserver.test_null_members import SPECS, merged
from tests.support.effort import examples
from tests.support.net.proxy_rules import read_slices
from tests.support.strategies import UNICODE

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.resources import ResourceType

NOW_S: Final = 1_700_000_000.0
_SHAPES: Final = Path(definitions.__file__).with_name("data") / "shapes.json.gz"
TYPES: Final = json.loads(gzip.decompress(_SHAPES.read_bytes()))
KINDS: Final = [kind for kind in load_kinds() if kind.stored]
WORDS: Final = """
TCP UDP SCTP http web 80 0 -1 10.3.0.10 10.3.0.0/24 ::1 None ClusterIP NodePort ExternalName Local
Always Never OnFailure 25% 101% 1Gi 100m 1e3 kubernetes.io/hostname In NotIn Exists NoSchedule * */5
2026-12-20T05:00:00Z 9999-12-31T23:59:59Z registry.k8s.io/pause:3.9 a.b/c
"""
TEXT: Final = st.sampled_from(WORDS.split()) | st.text(UNICODE, max_size=8)
NUMBER: Final = st.integers(-2, 70000) | st.sampled_from([1 << 31, -(1 << 63), 1 << 63, 1 << 70])
ANYTHING: Final = st.recursive(
    st.none() | st.booleans() | NUMBER | st.floats(allow_nan=False, allow_infinity=False) | TEXT,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(TEXT, inner, max_size=2),
    max_leaves=4,
)
SCALARS: Final = {"i": NUMBER, "I": NUMBER, "b": st.booleans(), "n": NUMBER, "o": NUMBER | TEXT}
# The readers of stored objects, other than tables.
READERS: Final[dict[str, Callable[[Any], object]]] = {
    "Pod": PodSpec.parse,
    "Service": read_service,
    "EndpointSlice": lambda piece: read_slices([piece], "node-0"),
}


def values(code: str, depth: int) -> st.SearchStrategy[Any]:
    """Mostly what the schema's field may have, and sometimes anything."""
    match code[0]:
        case "[":
            right = st.lists(values(code[1:], depth), max_size=2)
        case "{":
            right = st.dictionaries(TEXT, values(code[1:], depth), max_size=2)
        case "@":
            right = objects(code[1:], depth - 1)
        case scalar:
            return SCALARS.get(scalar, TEXT)
    return st.integers(0, 15).flatmap(lambda dice: right if dice else ANYTHING)


def objects(type_name: str, depth: int) -> st.SearchStrategy[Any]:
    """Objects with a few of a type's fields."""
    fields = TYPES.get(type_name, {}).get("f", {})
    if not fields or depth < 0:
        return st.just({})
    return st.lists(st.sampled_from(sorted(fields)), max_size=3, unique=True).flatmap(
        lambda names: st.fixed_dictionaries({name: values(fields[name], depth) for name in names})
    )


def store(kind: ResourceType, data: bytes, media: str) -> Any:
    """Return what the API server stores for a request body, or raise StatusError."""
    obj = body.decode(data, media, kind)
    body.check_object(obj, kind, "Warn")
    prepare_create(kind, obj, namespace="default", now=NOW_S, rng=random.Random(1))
    table(kind.printer, [obj], NOW_S, {}, TableOptions("Object", True, "v1"))
    if kind.kind in READERS:
        READERS[kind.kind](obj)
    return obj


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: str(kind.schema))
def test_an_object_of_any_values_is_stored_or_rejected(kind: ResourceType) -> None:
    base = {
        "apiVersion": kind.group_version,
        "kind": kind.kind,
        "metadata": {"name": "web"},
        "spec": SPECS.get(kind.kind, {}),
    }

    @settings(max_examples=examples(10))
    @given(objects(kind.schema, 5))
    def check(change: Any) -> None:
        data = json.dumps(merged(base, change)).encode()
        with contextlib.suppress(StatusError):
            store(kind, data, JSON)

    check()


YAMLS: Final = (
    b"kind: Service\nmetadata: {name: web, labels: &a {b: c}}\nspec:\n  selector: *a\n"
    b"  ports:\n  - port: 80\n    name: |-\n      http\n",
    b'{"kind": "Service", "metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}]}}',
    b"k8s\0\n\r\n\x02v1\x12\x07Service\x12\x07\n\x05\n\x03web\x1a\0\x22\0",
)
PIECES: Final = (
    *(b"&a ", b"*a", b"<<: ", b"!!binary ", b"!!python/object:os.system ", b"? ", b": ", b"- "),
    *(
        b"|\n",
        b"\t",
        b"{",
        b"}",
        b"[",
        b"]",
        b"'",
        b'"',
        b"\\u",
        b"\\ud800",
        b"%YAML 9\n",
        b"---\n",
    ),
    *(b"\xff", b"\0", b"\x80", b"\xef\xbb\xbf", b"1e999", b"-", b".nan", b"2026-13-45", b"0x"),
)


def damaged(originals: tuple[bytes, ...], pieces: tuple[bytes, ...]) -> st.SearchStrategy[bytes]:
    """Draw strings in which parts were removed, repeated, or replaced."""

    def damage(text: bytes, cuts: list[tuple[int, int, bytes]]) -> bytes:
        for at, length, piece in cuts:
            start = at % (len(text) + 1)
            text = text[:start] + piece + text[start + length :]
        return text

    cut = st.tuples(
        st.integers(0, 400), st.integers(0, 12), st.sampled_from(pieces) | st.binary(max_size=4)
    )
    return st.builds(damage, st.sampled_from(originals), st.lists(cut, min_size=1, max_size=4))


@settings(max_examples=examples(200))
@given(damaged(YAMLS, PIECES), st.sampled_from([JSON, YAML, PROTOBUF]))
def test_a_damaged_body_is_stored_or_rejected(data: bytes, media: str) -> None:
    service = next(kind for kind in KINDS if kind.kind == "Service")
    with contextlib.suppress(StatusError):
        store(service, data, media)
