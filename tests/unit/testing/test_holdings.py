"""The record of what served code has acquired."""

from podwire.testing.instances.holdings import Holdings


class Connection:
    """Allows no weak reference, like a connection of redis-py 4."""

    __slots__ = ()


def test_an_object_without_weak_references_is_released_unless_it_was_returned() -> None:
    holdings, kept, returned, released = Holdings(), Connection(), Connection(), []
    for connection in (kept, returned):
        holdings.add(connection, "pod", released.append)
    assert holdings.remove(returned)
    holdings.release("pod")
    assert released == [kept]
