"""Reads the requests that the built-in API server has recently denied."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import parse_json

if TYPE_CHECKING:
    from podwire.emulator.kube.client.rest import RestClient

DENIALS_PATH: Final = "/podwire/denials"


class Denial(NamedTuple):
    """A kind of request, when it was last denied, and the commands that would allow it."""

    time: float
    message: str
    commands: list[str]


async def recent_denials(client: RestClient) -> list[Denial]:
    """Return the recent denials, the latest last; a real API server has none."""
    response = await client.raw("GET", DENIALS_PATH)
    if response.status != 200:
        return []
    return [Denial(**each) for each in parse_json(response.body)["items"]]
