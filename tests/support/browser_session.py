"""Drives the browser's ``Session`` as the page does, with a fake wall clock."""

from __future__ import annotations

import copy
import itertools
import json
import re
import subprocess
import sys
from typing import TYPE_CHECKING, Any

from podwire.apps.browser.session import Session
from podwire.cli.virtual_shell.terminal import ESCAPE_SEQUENCE

if TYPE_CHECKING:
    from collections.abc import Callable

Message = dict[str, Any]
PROMPT = re.compile(r"root@[\w-]+:\S+# $")
# The wall time of one reading of the stopwatch, which is one iteration of the loop.
ITERATION_S = 0.0002


def replayed_by_command(log: bytes) -> str:
    """Return what ``podwire learn replay`` prints for a session that it accepts."""
    command = (sys.executable, "-m", "podwire", "learn", "replay", "-")
    return subprocess.check_output(command, input=log).decode()


class Page:
    """The messages from a session, and the text of its terminal."""

    def __init__(self) -> None:
        self.now_s = 1000.0
        self.messages: list[Message] = []
        self.output = ""
        # All output of each terminal, and the input log as the page stores it.
        self.screens: dict[int, str] = {}
        self.log: Message = {}
        # The log at the moment at which the result of the last check arrived.
        self.log_at_check: Message = {}
        self.session = Session(self._receive, self._stopwatch)
        self._ids = itertools.count()

    def _stopwatch(self) -> float:
        self.now_s += ITERATION_S
        return self.now_s

    def _receive(self, text: str) -> None:
        self.messages.append(message := json.loads(text))
        match message["type"]:
            case "output":
                text = re.sub(rf"{ESCAPE_SEQUENCE}| ?\r(?!\n)|\r", "", message["data"])
                self.output += text
                self.screens[message["terminal"]] = self.screens.get(message["terminal"], "") + text
            case "log":
                self.log = message["log"]
            case "recorded":
                self.log["inputs"].append(message["input"])
                self.log["end"] = {"at": message["input"]["at"], "output": "0:0"}
            case "end-of-log":
                self.log["end"] = message["end"]
            case "checked":
                self.log_at_check = copy.deepcopy(self.log)

    def close(self) -> None:
        self.session.close()

    def send(self, kind: str, **fields: object) -> None:
        self.session.receive(json.dumps({"type": kind, **fields}))

    def of(self, kind: str, **fields: object) -> list[Message]:
        wanted = {"type": kind, **fields}.items()
        return [each for each in self.messages if wanted <= each.items()]

    def until(self, condition: Callable[[], object], within_s: float = 120) -> None:
        deadline = self.now_s + within_s
        while not condition():
            assert self.now_s < deadline, (self.output[-2000:], self.of("failed"))
            delay_s = self.session.advance(self.now_s)
            self.now_s += 0 if condition() else delay_s

    def wait(self, seconds: float) -> None:
        end = self.now_s + seconds
        self.until(lambda: self.now_s >= end, seconds + 5)

    def call(self, kind: str, *replies: str, **fields: object) -> Message:
        """Send a message, and return the next one that has one of the types ``replies``."""
        self.messages.clear()
        self.send(kind, **fields)
        self.until(lambda: any(map(self.of, replies)), 600)
        return next(each for each in self.messages if each["type"] in replies)

    def start(self, **fields: object) -> None:
        self.output, self.screens = "", {}
        reply = self.call("start", "ready", "failed", **fields)
        assert reply == {"type": "ready"}, reply
        self.until(lambda: self.output if "log" in fields else PROMPT.search(self.output))

    def type(self, keys: str, until: str | re.Pattern[str] = PROMPT, terminal: int = 0) -> str:
        """Type keys, and return the output up to the next prompt."""
        self.output = ""
        self.send("input", data=keys, terminal=terminal)
        self.until(lambda: re.search(until, self.output[-1000:]))
        return self.output

    def run(self, script: str) -> tuple[int, str]:
        """Paste a script; return its last exit code and all that the terminal showed."""
        keys = f"{script}\necho status=$?\n".replace("\n", "\r")
        output = self.type(keys, rf"status=\d+\n{PROMPT.pattern}")
        return int(re.findall(r"status=(\d+)", output)[-1]), output

    def open(self, path: str, body: object = None) -> int:
        """Send a request, and return its ID when the response has begun."""
        number, method = next(self._ids), "GET" if body is None else "POST"
        self.send("request", id=number, method=method, path=path, body=json.dumps(body))
        self.until(lambda: self.of("response", id=number))
        return number

    def documents(self, number: int) -> list[Any]:
        chunks = (each["data"] for each in self.of("chunk", id=number))
        return [json.loads(each) for each in chunks if each.strip()]

    def fetch(self, path: str, body: object = None) -> tuple[int, Any]:
        """Return the status and the document of a complete response."""
        number = self.open(path, body)
        self.until(lambda: self.of("end", id=number))
        return self.of("response", id=number)[0]["status"], self.documents(number)[0]
