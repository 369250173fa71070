"""``--podwire-spread``: collects each search as one item for each worker of pytest-xdist.

Each item is a shard of the search.  xdist's ``loadgroup`` scheduler keeps together the items whose
IDs end in the same ``@NAME``, and begins by giving each worker one such group.
"""

from __future__ import annotations

import inspect
from typing import Any, Final

import pytest

from podwire.testing.patches.installer import assign
from podwire.testing.plugin.marker import settings_of
from podwire.testing.search.core.shards import Shard

OPTION: Final = "--podwire-spread"
GROUP: Final = "@podwire-"


def choose_scheduler(config: pytest.Config) -> None:
    """In the controller, select ``loadgroup``; raises pytest.UsageError without workers."""
    mode = config.getoption("dist", "no")
    if mode == "no" or not config.getoption("tx", None):
        raise pytest.UsageError(
            f"{OPTION} needs workers of pytest-xdist: add -n auto, or -d and --tx for remote ones"
        )
    if mode not in ("load", "loadgroup"):
        raise pytest.UsageError(f"{OPTION} needs --dist=load or loadgroup, got --dist={mode}")
    # The default scheduler sends consecutive items to one worker.
    assign("argparse.Namespace: dist", config.option, "loadgroup")


def spread(items: list[pytest.Item], workers: int) -> None:
    """Replace each search with its parts, and move these to the front."""
    searches, others = list[pytest.Function](), list[pytest.Item]()
    for item in items:
        if isinstance(item, pytest.Function) and _can_spread(item):
            searches.append(item)
        else:
            others.append(item)
    parts = [_part(item, Shard(index, workers)) for index in range(workers) for item in searches]
    items[:] = [*parts, *others]


def name_groups(items: list[pytest.Item]) -> None:
    """Add each ``xdist_group`` to the IDs, as a worker does only with ``--dist=loadgroup``."""
    for item in items:
        markers = item.iter_markers("xdist_group")
        groups = {_group_name(*marker.args, **marker.kwargs) for marker in markers}
        suffix = "@" + "_".join(sorted(groups))
        if groups and not item.nodeid.endswith(suffix):
            _rename(item, item.nodeid, suffix)


def _group_name(name: object = "default", *_: object, **__: object) -> str:
    return str(name)


def part_of(item: pytest.Item) -> Shard:
    """Return which part of its search an item is."""
    part: Shard = vars(item).get("_podwire_part", Shard())
    return part


def id_of_test(item: pytest.Item) -> str:
    """Return the node ID that an item has without the option."""
    test: str = vars(item).get("_podwire_test", item.nodeid)
    return test


def _can_spread(item: pytest.Function) -> bool:
    # The tests of a user's group must not run concurrently.
    if not item.get_closest_marker("podwire") or item.get_closest_marker("xdist_group"):
        return False
    try:
        settings = settings_of(item)
    except pytest.UsageError:
        return False  # the test reports it
    if "explore" not in settings.options:
        return False
    if settings.is_virtual:
        # The marker of a module or class may also cover synchronous tests, which run once.
        return inspect.iscoroutinefunction(item.obj)
    return "name" not in settings.cluster  # two clusters cannot have the same name


def _part(item: pytest.Function, part: Shard) -> pytest.Item:
    copy: Any = type(item).from_parent(
        item.parent,
        name=item.name,
        callspec=getattr(item, "callspec", None),
        callobj=item.obj,
        fixtureinfo=item._fixtureinfo,
        keywords=item.keywords,
        originalname=item.originalname,
    )
    # Other plugins may have added to these.
    copy.own_markers[:] = item.own_markers
    copy.user_properties[:] = item.user_properties
    _rename(copy, item.nodeid, f"{GROUP}{part.remainder + 1}")
    vars(copy).update(_podwire_part=part)
    spread_item: pytest.Item = copy
    return spread_item


def _rename(item: Any, test_id: str, suffix: str) -> None:
    if hasattr(item, "_id"):  # as in pytest 9.2
        assign("pytest.Item: _id", item, type(item._id).parse(test_id + suffix))
    else:
        assign("pytest.Item: _nodeid", item, test_id + suffix)
    vars(item).update(_podwire_test=test_id)
