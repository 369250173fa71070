"""The server: it takes the clients' bytes, executes their commands and keeps replicas informed.

It does no I/O.  ``daemon.py`` passes in what arrives and the Unix time, sends what is in each
client's ``out``, and calls ``handle_timer`` at ``get_timer()``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.userland.redis.core.append_only import AppendOnlyFile, parse_append_only
from podwire.emulator.userland.redis.core.call import Args, Blocked, Call, text_of
from podwire.emulator.userland.redis.core.client import PAUSE_BYTES, Client, Waiting
from podwire.emulator.userland.redis.core.commands.table import COMMANDS, NO_REPLY
from podwire.emulator.userland.redis.core.link import LinkError, MasterLink
from podwire.emulator.userland.redis.core.log import NOTICE, WARNING, log_line
from podwire.emulator.userland.redis.core.names import quoted, replica_name
from podwire.emulator.userland.redis.core.rdb import dump, load
from podwire.emulator.userland.redis.core.rejections import (
    WEB_CLIENT,
    WEB_WORDS,
    arity_fits,
    rejection_of,
)
from podwire.emulator.userland.redis.core.resp import (
    MAX_REQUEST_BYTES,
    QUEUED,
    Failure,
    ProtocolError,
    Reply,
    Simple,
    encode_request,
)
from podwire.emulator.userland.redis.core.store import MAX_MEMORY_BYTES, Store
from podwire.emulator.userland.redis.core.stream import Stream, new_id
from podwire.emulator.userland.redis.core.values import CommandError

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from podwire.emulator.userland.redis.core.config import Config
    from podwire.emulator.userland.redis.core.store import Database

# Connections of one server; ``maxclients`` can only lower it.
MAX_CLIENTS: Final = 1000
# Redis waits as long after a snapshot has failed.
SAVE_RETRY_MS: Final = 5000
PROTECTED: Final = (
    "DENIED Redis is running in protected mode because protected mode is enabled and no password "
    "is set. Set requirepass, or 'protected-mode no', to accept connections from other hosts."
)


class Server:
    """One Redis server."""

    def __init__(
        self,
        config: Config,
        *,
        version: str,
        rng: random.Random,
        now_s: float,
        write_log: Callable[[str], None],
    ) -> None:
        self.config = config
        self.version_text = version
        self.version = tuple(int(part) for part in version.split("."))
        self.rng = rng
        self.table = COMMANDS
        self.port = config.number("port")
        self.started_ms = self.now_ms = int(now_s * 1000)
        self.run_id = new_id(rng)
        self.store = Store(config.number("databases"))
        self.clients: dict[int, Client] = {}
        self.stream = Stream(rng, config.number("repl-backlog-size"))
        self.link: MasterLink | None = None  # None unless this server is a replica
        # None until SHUTDOWN; then whether the daemon saves before it exits.
        self.stopping: bool | None = None
        self.save_file: Callable[[bytes], None] | None = None
        self.saved_ms: int = self.started_ms
        self._retry_save_ms = 0
        self.append_only = AppendOnlyFile()
        self.changes = 0  # since the last snapshot
        self.commands = self.connections = self.hits = self.misses = 0
        # Clients with something to send, or to close.
        self.writable: dict[Client, None] = {}
        self._write_log = write_log
        self._next_id = 1
        self._streamed_db = -1  # the database of the last SELECT sent to replicas; -1 for none
        self._ping_ms = 0  # when to ping the replicas next
        self._master_client = Client(0, "", "", self.now_ms, master=True)
        self.apply_limits()
        master = config.get("replicaof").split()
        if len(master) == 2:
            self.replicate_from(master[0], int(master[1]))

    # -- for the daemon ------------------------------------------------------------------------

    def log(self, text: str, level: str = NOTICE) -> None:
        """Write a line to the log."""
        role = "S" if self.link else "M"
        self._write_log(log_line(self.version, role, level, text, self.now_ms / 1000))

    def connect(self, address: str, local: str, now_s: float) -> Client:
        """Return the client of a new connection, which is ``closing`` if it is rejected."""
        self.now_ms = int(now_s * 1000)
        client = Client(self._next_id, address, local, self.now_ms)
        client.shortest = self.shortest_doubles
        client.authenticated = not self.config.get("requirepass")
        self._next_id += 1
        self.connections += 1
        if len(self.clients) >= min(MAX_CLIENTS, self.config.number("maxclients")):
            self.answer(client, Failure("ERR max number of clients reached"))
            client.closing = True
        elif self._is_protected() and not address.startswith(("127.", "[::1]")):
            self.answer(client, Failure(PROTECTED))
            client.closing = True
        else:
            self.clients[client.id] = client
        return client

    def _is_protected(self) -> bool:
        """Return whether protected mode applies; before version 7, ``bind`` also ends it."""
        config = self.config
        is_bound = self.version < (7,) and "bind" in config.values
        return config.flag("protected-mode") and not config.get("requirepass") and not is_bound

    def disconnect(self, client: Client) -> None:
        """Forget a client whose connection has closed."""
        self.clients.pop(client.id, None)
        self.writable.pop(client, None)
        client.closing = True
        if client.replica is not None:
            self.log(f"Connection with {self.replica_word} {replica_name(client)} lost.", WARNING)

    def receive_data(self, client: Client, data: bytes, *, now_s: float) -> None:
        """Take bytes of a client and execute what has come whole."""
        if client.parser.pending + len(data) > 2 * MAX_REQUEST_BYTES:
            self.log(
                f"Closing client that reached max query buffer length: {client.address}", WARNING
            )
            self.close(client)
            return
        client.parser.feed(data)
        self.process(client, now_s=now_s)

    def process(self, client: Client, *, now_s: float) -> None:
        """Execute the requests that have come; stops while the client waits or reads too slowly."""
        self.now_ms = int(now_s * 1000)
        while client.waiting is None and not client.closing and len(client.out) < PAUSE_BYTES:
            try:
                words = client.parser.next()
            except ProtocolError as error:
                self.answer(client, Failure(f"ERR Protocol error: {error}"))
                self.close(client)
                return
            if words is None:
                return
            if words:
                self._request(client, words)

    def get_timer(self) -> float | None:
        """The Unix time at which ``handle_timer`` has something to do."""
        times = [self.store.next_expiry_ms, self.link.next_ms if self.link else None]
        times.append(self._next_save_ms())
        if self.replicas():
            times.append(self._ping_ms)
        times += [each.waiting.until_ms for each in self.clients.values() if each.waiting]
        known = [time for time in times if time is not None]
        return min(known) / 1000 if known else None

    def handle_timer(self, *, now_s: float) -> None:
        """Expire keys, end waits, keep the connections of replication alive."""
        self.now_ms = now_ms = int(now_s * 1000)
        self.store.remove_expired(now_ms)
        self._propagate_expired()
        if (save_ms := self._next_save_ms()) is not None and save_ms <= now_ms:
            try:
                self.save()
            except CommandError:
                self._retry_save_ms = now_ms + SAVE_RETRY_MS
        for client in list(self.clients.values()):
            waiting = client.waiting
            if waiting and waiting.until_ms is not None and waiting.until_ms <= now_ms:
                client.waiting = None
                self.answer(client, waiting.otherwise())
                self.process(client, now_s=now_s)
        if self.link:
            self.link.handle_timer(now_ms)
        replicas = self.replicas()
        if replicas and now_ms >= self._ping_ms:
            self._ping_ms = now_ms + self.config.number("repl-ping-replica-period") * 1000
            if self.link is None:
                self._feed(None, [[b"PING"]])
            limit_ms = self.config.number("repl-timeout") * 1000
            for client in replicas:
                if client.replica and now_ms - client.replica.acked_ms > limit_ms:
                    name = replica_name(client)
                    self.log(f"Disconnecting timedout {self.replica_word}: {name}", WARNING)
                    self.close(client)

    # -- answers -------------------------------------------------------------------------------

    def answer(self, client: Client, reply: Reply) -> None:
        """Send a reply or a message."""
        client.send(reply)
        self.writable[client] = None

    def close(self, client: Client) -> None:
        """Disconnect a client after it has got its replies."""
        client.closing = True
        self.writable[client] = None

    @property
    def shortest_doubles(self) -> bool:
        """True if doubles are written with as few digits as distinguish them, as since 7.2."""
        return self.version >= (7, 2)

    @property
    def replica_word(self) -> str:
        """What the log calls a replica."""
        return "replica" if self.version >= (5,) else "slave"

    # -- execution -----------------------------------------------------------------------------

    def _request(self, client: Client, words: Args) -> None:
        name = text_of(words[0]).lower()
        client.last_ms = self.now_ms
        self.commands += 1
        if name in WEB_WORDS:
            self.log(WEB_CLIENT.format(client.address), WARNING)
            client.out.clear()
            self.close(client)
            return
        command = COMMANDS.get(name)
        rejection = rejection_of(self, client, words, command, name)
        if rejection and name == "exec":
            client.end_transaction()
            reason = rejection.removeprefix("ERR ")
            rejection = f"EXECABORT Transaction discarded because of: {reason}"
        if rejection:
            client.queue_failed = client.queue is not None or client.queue_failed
            self.answer(client, Failure(rejection))
            return
        assert command is not None
        client.last_command = name
        if client.queue is not None and "q" not in command.flags:
            if "n" in command.flags:
                client.queue_failed = True
                self.answer(client, Failure("ERR Command not allowed inside a transaction"))
                return
            client.queued_bytes += sum(map(len, words))
            if client.queued_bytes > 2 * MAX_REQUEST_BYTES:
                client.queue_failed = True
                self.answer(client, Failure("ERR transaction is too long"))
                return
            client.queue.append(words)
            self.answer(client, QUEUED)
            return
        reply = self.execute(client, words)
        if client.silent != "off" and reply is not NO_REPLY:
            if client.silent == "skip" and name != "client":
                client.silent = ""
            elif not client.silent:
                self.answer(client, reply)
        self._serve_waiting()

    def execute(self, client: Client, words: Args) -> Reply:
        """Run a command that was checked; its effects go to the replicas."""
        command = COMMANDS[text_of(words[0]).lower()]
        self._feed_monitors(client, words)
        call = Call(self, client, self.now_ms)
        if "m" in command.flags:
            self.store.memory.grow(sum(map(len, words)) + 64)
        try:
            reply = command.run(call, words[1:])
        except CommandError as error:
            reply = Failure(str(error))
        except Blocked as blocked:
            if client.queue is not None or client.master:
                return blocked.otherwise()
            if client.waiting is None:
                client.waiting = Waiting(words, blocked)
            return NO_REPLY
        if command.flags.startswith("r") and command.first:
            found = reply not in (None, 0)
            self.hits += found
            self.misses += not found
        self._propagate_expired()
        if call.changes:
            self.changes += call.changes
            # What needs no memory may have freed some.
            self.store.memory.full = self.store.memory.full and "m" in command.flags
            self._changed(call)
            if "w" in command.flags:
                effects = call.effects or [words]
                self.append_only.record(call.db.number, effects)
                if self.link is None:
                    self._feed(call.db.number, effects)
        return reply

    def _changed(self, call: Call) -> None:
        """Note for WATCH which keys have changed."""
        keys = {(call.db.number, key) for key in call.touched}
        for client in self.clients.values():
            if client.watched and not keys.isdisjoint(client.watched):
                client.stale = True

    def flushed(self, db: Database) -> None:
        """Note for WATCH that a database has changed as a whole."""
        for client in self.clients.values():
            if any(number == db.number for number, _ in client.watched):
                client.stale = True

    def _serve_waiting(self) -> None:
        """Try again the commands that wait, in the order of their clients."""
        again = True
        while again:
            again = False
            for client in [each for each in self.clients.values() if each.waiting]:
                waiting = client.waiting
                if waiting is None or not self._is_ready(client, waiting):
                    continue
                reply = self.execute(client, waiting.words)
                if reply is NO_REPLY:
                    continue
                client.waiting = None
                self.answer(client, reply)
                self.process(client, now_s=self.now_ms / 1000)
                again = True

    def _is_ready(self, client: Client, waiting: Waiting) -> bool:
        values = self.store.database(client.db).values
        return not waiting.keys or any(key in values for key in waiting.keys)

    def _feed_monitors(self, client: Client, words: Args) -> None:
        monitors = [each for each in self.clients.values() if each.monitors]
        if not monitors or text_of(words[0]).lower() in ("auth", "hello", "monitor"):
            return
        time = f"{self.now_ms // 1000}.{self.now_ms % 1000:03d}000"
        shown = " ".join(map(quoted, words))
        for each in monitors:
            self.answer(each, Simple(f"{time} [{client.db} {client.address}] {shown}"))

    # -- replication ---------------------------------------------------------------------------

    def replicas(self) -> list[Client]:
        """The replicas that have the data."""
        return [each for each in self.clients.values() if each.replica and each.replica.online]

    def _propagate_expired(self) -> None:
        gone, self.store.gone = self.store.gone, []
        for number, key in gone:
            self.append_only.record(number, [[b"DEL", key]])
            self._feed(number, [[b"DEL", key]])

    def _feed(self, number: int | None, commands: list[Args]) -> None:
        """Send commands to the replicas, after a SELECT if they are for another database."""
        if not self.stream.active:
            return
        if number is not None and number != self._streamed_db:
            commands = [[b"SELECT", b"%d" % number], *commands]
            self._streamed_db = number
        self.forward(b"".join(map(encode_request, commands)))

    def feed_message(self, words: Args) -> None:
        """Pass a published message on to the replicas; on a replica it stays."""
        if self.link is None:
            self._feed(None, [words])

    def forward(self, data: bytes) -> None:
        """Append to the stream of replication."""
        self.stream.append(data)
        for client in self.replicas():
            client.out += data
            self.writable[client] = None

    def add_replica(self, client: Client, head: str) -> None:
        """Send a client all data, then every change."""
        self.stream.begin()
        data = dump(self.store)
        if head:
            client.out += head.encode()
        client.out += b"$%d\r\n" % len(data) + data
        self.set_online(client)

    def set_online(self, client: Client) -> None:
        """Send a client every change from now on."""
        assert client.replica is not None
        if not self.replicas():
            self._ping_ms = self.now_ms + self.config.number("repl-ping-replica-period") * 1000
        client.replica.online = True
        client.replica.acked_ms = self.now_ms
        # The next command is for a database that the new one does not know yet.
        self._streamed_db = -1
        self.writable[client] = None

    def replicate_from(self, host: str, port: int) -> None:
        """Become a replica; an empty host makes this server a master again."""
        if not host:
            if self.link:
                self.link = None
                self.store.is_replica = False
                self.stream.take_over(self.rng)
                self._streamed_db = -1
                self.log(
                    f"Setting secondary replication ID to {self.stream.old_id}, valid up to "
                    f"offset: {self.stream.old_offset}. New replication ID is {self.stream.id}",
                    WARNING,
                )
            return
        cached = self.link is not None and self.link.cached
        self.link = MasterLink(self, host, port)
        # A master that became a replica asks to resume, too, if it has a history to offer.
        self.link.cached = cached or self.stream.active
        self.link.down_since_ms = self.now_ms
        self.store.is_replica = True

    def follow(self) -> None:
        """Prepare for the master's commands, and disconnect this server's own replicas."""
        self._master_client.reset()
        for client in self.replicas():
            self.close(client)

    def apply(self, words: Args, data: bytes, now_ms: int) -> None:
        """Execute a command of the master and pass its bytes on."""
        self.now_ms = now_ms
        name = text_of(words[0]).lower() if words else ""
        command = COMMANDS.get(name)
        if name == "replconf" and self.link:
            self.link.acknowledge(now_ms)
        elif command is not None and arity_fits(command, words):
            self._check_size()
            self.store.applying = True
            try:
                self.execute(self._master_client, words)
            finally:
                self.store.applying = False
        elif words:
            self.log(f"Unsupported command from the master: '{name}'", WARNING)
        self.forward(data)
        self._serve_waiting()

    def _check_size(self) -> None:
        """Raise LinkError if the master has more data than this server may have."""
        memory = self.store.memory
        if (
            memory.may_exceed(MAX_MEMORY_BYTES)
            and memory.count(iter(self.store)) > MAX_MEMORY_BYTES
        ):
            self.log(f"The master has more than {MAX_MEMORY_BYTES} bytes of data", WARNING)
            raise LinkError("too much data")

    # -- data on disk --------------------------------------------------------------------------

    def save(self) -> None:
        """Write all data to the file; raises CommandError."""
        if self.save_file is not None:
            try:
                self.save_file(dump(self.store))
            except OSError as error:
                self.log(f"Failed opening the temp RDB file for saving: {error.strerror}", WARNING)
                raise CommandError("ERR") from None
        self.saved_ms = self.now_ms
        self.changes = 0
        self.log("DB saved on disk")

    def _next_save_ms(self) -> int | None:
        """The Unix time of the first save point that has enough changes."""
        if not self.changes:
            return None
        waits = [seconds for seconds, changes in self._save_points if self.changes >= changes]
        return max(self.saved_ms + min(waits) * 1000, self._retry_save_ms) if waits else None

    def load_append_only(self, data: bytes) -> bool:
        """Take the data of an append-only file; False if it is wrong."""
        store, was_replica = self.store, self.store.is_replica
        try:
            databases, commands = parse_append_only(data)
            store.replace(databases)
            # No key may expire between two commands that found it.
            store.applying = store.is_replica = True
            for words in commands:
                name = text_of(words[0]).lower()
                if name not in COMMANDS or not arity_fits(COMMANDS[name], words):
                    raise WireError(f"unknown command '{name}'")
                if name == "select" or "w" in COMMANDS[name].flags:
                    self.execute(self._master_client, words)
        except WireError as error:
            self.log(f"Bad file format reading the append only file: {error}", WARNING)
            return False
        store.applying, store.is_replica, self.changes = False, was_replica, 0
        self._master_client.reset()
        store.remove_expired(self.now_ms)
        self.log("DB loaded from append only file: 0.000 seconds")
        return True

    def load_file(self, data: bytes) -> bool:
        """Take the data of a saved file; False if it is wrong."""
        try:
            self.store.replace(load(data))
        except WireError as error:
            self.log(f"Fatal error loading the DB: {error}. Exiting.", WARNING)
            return False
        expired = self.store.expired_keys
        self.store.remove_expired(self.now_ms)
        expired = self.store.expired_keys - expired
        if self.version >= (6, 2):
            keys = sum(len(db.values) for db in self.store)
            self.log(f"Done loading RDB, keys loaded: {keys}, keys expired: {expired}.")
        self.log("DB loaded from disk: 0.000 seconds")
        return True

    def apply_limits(self) -> None:
        """Take ``maxmemory`` and ``save`` from the configuration."""
        self._save_points = self.config.save_points()
        limit = self.config.number("maxmemory")
        self.store.memory.limit = min(limit or MAX_MEMORY_BYTES, MAX_MEMORY_BYTES)
        self.store.memory.full = False
