"""The state of an observed pod, which decides when it can read its messages (pure)."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from podwire.testing.messages.history import MAX_MESSAGES

if TYPE_CHECKING:
    from podwire.testing.messages.history import History, Message


class Pod:
    """A pod by the name that the report uses."""

    def __init__(self, name: str, history: History) -> None:
        self.name = name
        self._history = history
        # By container: "running", "frozen", "deleted", or its exit code.
        self._states: dict[str, str | int] = {}
        # What has arrived since it was frozen.
        self._held: deque[Message] = deque(maxlen=MAX_MESSAGES)

    @property
    def is_gone(self) -> bool:
        """Whether all of its containers have exited."""
        return {"running", "frozen"}.isdisjoint(self._states.values())

    def deliver(self, message: Message) -> None:
        """Record that a message has reached one of its sockets."""
        message.receiver = self.name
        message.delivered = self._history.now()
        if "frozen" in self._states.values():
            message.is_held = True
            self._held.append(message)

    def set_state(self, container: str, state: str | int) -> None:
        """Record what the kubelet reports; see ``RoleEnv.on_container``."""
        before = self._states.get(container)
        self._states[container] = state
        who = self.name if len(self._states) == 1 else f"{self.name}, container {container},"
        if isinstance(state, int):
            self._history.add_change(self.name, f"{who} exits with code {state}")
            self._lose_held()
        elif state == "deleted":
            self._history.add_change(self.name, f"{who} stops: its pod is deleted", is_deleted=True)
            self._lose_held()
        elif before in (None, "deleted"):
            self._history.add_change(self.name, f"{who} starts")
        elif isinstance(before, int):
            self._history.add_change(self.name, f"{who} restarts")
        elif state == "running":
            while self._held:
                self._held.popleft().resumed = self._history.now()

    def _lose_held(self) -> None:
        while self._held:
            self._held.popleft().failed = self._history.now()
