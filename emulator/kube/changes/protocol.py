"""The names that the journal's writers and readers share with the control plane."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

# The journal has the path of a resource, so that the real API server can forward requests to it.
JOURNAL_GROUP: Final = "journal.podwire.dev"
JOURNAL_VERSION: Final = "v1"
JOURNAL_PATH: Final = f"/apis/{JOURNAL_GROUP}/{JOURNAL_VERSION}/changes"

# A user's program that writes objects directly to etcd puts this key below their storage root, as
# the first operation of each transaction.  Its value is a JSON object with the program's name as
# "actor", and a "command" that is the same for all writes of one run.
SIGNATURE_KEY: Final = "podwire-writer"

# What attached tests have written; see ``runs``.  Only administrators may read it.
RUNS_PATH: Final = f"/apis/{JOURNAL_GROUP}/{JOURNAL_VERSION}/runs"
# A run appends this and its ID to the administrator's token.
RUN_SEPARATOR: Final = ".run-"
# The ID of the run on whose behalf a machine's kubectl acts.
RUN_VARIABLE: Final = "PODWIRE_RUN"
# The user of such a token is also in this group, and in one whose name adds a colon and the ID.
RUNS_GROUP: Final = "podwire:runs"


def groups_of_runs(groups: Iterable[str]) -> tuple[str, ...]:
    """Return those of a user's groups that come from a run's token."""
    return tuple(each for each in groups if each.startswith(RUNS_GROUP))


def run_of(groups: Collection[str]) -> str:
    """Return the ID of the run that a user acts for; "" if there is none."""
    if RUNS_GROUP not in groups:
        return ""
    return groups_of_runs(groups)[-1].removeprefix(RUNS_GROUP).removeprefix(":")
