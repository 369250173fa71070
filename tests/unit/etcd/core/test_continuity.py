"""The rules by which a client recognizes the history that it has seen."""

import pytest

from podwire.etcd.core.continuity import Change, Position, find_break, has_happened
from podwire.etcd.core.mvcc import KeyValue

SEEN = KeyValue(b"k", b"v", create_revision=5, mod_revision=10, version=3, lease=0)
PUT, DELETION = Change(b"k", 10, SEEN), Change(b"k", 10, None)


def test_the_same_cluster_at_the_same_or_a_later_revision_may_continue() -> None:
    assert not find_break(Position(1, 10), Position(1, 10))
    assert not find_break(Position(1, 10), Position(1, 11))
    assert not find_break(Position(0, 10), Position(1, 11))


def test_a_lower_revision_or_another_cluster_is_a_break() -> None:
    assert find_break(Position(1, 10), Position(1, 9)) == "the revision went back from 10 to 9"
    assert find_break(Position(1, 10), Position(26, 99)) == "the cluster ID changed from 1 to 1a"


@pytest.mark.parametrize(
    ("change", "current", "expected"),
    [
        (PUT, SEEN, True),
        (PUT, SEEN._replace(value=b"other"), False),
        (PUT, SEEN._replace(mod_revision=9, version=2), False),
        (PUT, SEEN._replace(mod_revision=12, version=3), False),
        (PUT, SEEN._replace(mod_revision=12, version=4, create_revision=6), False),
        (PUT, SEEN._replace(mod_revision=12, version=4), None),
        (PUT, SEEN._replace(mod_revision=12, version=1, create_revision=12), None),
        (PUT, None, None),
        (DELETION, None, True),
        (DELETION, SEEN._replace(mod_revision=9), False),
        (DELETION, SEEN._replace(mod_revision=12), False),
        (DELETION, SEEN._replace(mod_revision=12, create_revision=12), None),
    ],
)
def test_a_keys_current_state_proves_or_disproves_a_change_or_neither(
    change: Change, current: KeyValue | None, expected: bool | None
) -> None:
    assert has_happened(change, current) is expected
