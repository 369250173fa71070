"""A control server executes only the requests of its own version, except those that stop it."""

from __future__ import annotations

import logging
import tomllib
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base import control_frames
from podwire.emulator.base.control_frames import (
    ANY_VERSION_METHODS,
    OtherVersionError,
    check_version,
)
from podwire.emulator.base.version import VERSION
from podwire.emulator.host.sockets import control
from podwire.emulator.host.sockets.control import Call, ControlClient, ControlServer
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path


@pytest.fixture
def executed() -> list[str]:
    return []


@pytest.fixture
async def address(tmp_path: Path, executed: list[str]) -> AsyncIterator[str]:
    async def execute(call: Call, *streams: object) -> None:
        executed.append(call.method)

    handlers = dict.fromkeys(("fail", *ANY_VERSION_METHODS), execute)
    server = ControlServer(handlers, logging.getLogger("test"), taking_over={"join": execute})
    await server.listen(str(tmp_path / "s"))
    yield str(tmp_path / "s")
    await server.close()


def test_the_version_is_that_of_the_package() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == VERSION


async def test_no_request_of_another_version_is_executed(
    address: str, executed: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def request(number: int, method: str, params: dict[str, object]) -> dict[str, object]:
        message = control_frames.request(number, method, params)
        return message | {"version": "99.0"} if "version" in message else message

    monkeypatch.setattr(control, "request", request)
    async with ControlClient(address) as client:
        for method in ("fail", "status", "join"):
            with pytest.raises(OtherVersionError) as raised:
                await client.call(method)
            assert raised.value.version == VERSION
    assert executed == []


async def test_a_client_of_any_version_can_only_query_and_stop(
    address: str, executed: list[str]
) -> None:
    async with ControlClient(address, any_version=True) as client:
        for method in ANY_VERSION_METHODS:
            await client.call(method)
        with pytest.raises(OtherVersionError):
            await client.call("fail")
    assert executed == ["status", "stop", "down"]


@pytest.mark.parametrize("beginning", ["no such method", "unknown method"])
def test_a_server_without_versions_is_recognized_by_its_error(beginning: str) -> None:
    with pytest.raises(OtherVersionError, match=r"runs Podwire 0\.7\.0 or earlier, but this is"):
        check_version({"error": f"{beginning} '' (this process serves: status)"})
    check_version({"error": f"{beginning} 'sideways' (this process serves: status)"})
