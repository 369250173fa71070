"""Finds the clusters in ``PODWIRE_HOME``, running or stopped."""

from __future__ import annotations

from podwire.cluster.spec.names import CLUSTER_NAME
from podwire.cluster.state.contents import foreign_entry, own_entries
from podwire.cluster.state.home import home
from podwire.emulator.base.errors import UsageError


def cluster_names() -> list[str]:
    """Return the sorted names; raises UsageError if the directory cannot be read."""
    try:
        paths = [each for each in home().iterdir() if CLUSTER_NAME.fullmatch(each.name)]
    except FileNotFoundError:
        return []
    except OSError as error:
        raise UsageError(f"{home()}: {error.strerror}; set PODWIRE_HOME elsewhere") from None
    return sorted(each.name for each in paths if own_entries(each) and not foreign_entry(each))
