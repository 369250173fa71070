"""Reads and removes the records of attached tests in a cluster's control plane."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import parse_json
from podwire.emulator.kube.changes.protocol import RUNS_PATH
from podwire.emulator.kube.changes.runs import Record
from podwire.emulator.kube.client.responses import status_error

if TYPE_CHECKING:
    from podwire.emulator.kube.client.rest import RestClient


async def read_records(api: RestClient) -> list[Record]:
    """Return the records of all runs; raises PodwireError."""
    response = await api.raw("GET", RUNS_PATH)
    if response.status != HTTPStatus.OK:
        raise status_error(response.status, response.body, response.headers)
    return [Record(**each) for each in parse_json(response.body)["records"]]


async def forget_record(api: RestClient, record: Record) -> None:
    """Remove a record; raises PodwireError."""
    response = await api.raw("DELETE", RUNS_PATH, params={"run": record.run, "uid": record.uid})
    if response.status != HTTPStatus.OK:
        raise status_error(response.status, response.body, response.headers)
