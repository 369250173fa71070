"""One TCP connection (RFC 9293), without I/O: segments and timers in, segments out.

Theory of operation.  ``receive_segment`` follows RFC 9293 section 3.10.7 step by step: sequence
check, RST, SYN, ACK, text, FIN.  It never sends: it sets flags (an ACK is owed, a SYN is due, data
waits), and ``segments_to_send`` builds the segments, so a burst of input costs one reply and output
never runs inside input.  Sequence numbers are unwrapped into Python integers on entry and reduced
to 32 bits on exit.

Further: RFC 5961 (challenge ACKs), RFC 7323 (window scale), RFC 2018/6675 (SACK), RFC 5681/6582
(congestion), RFC 6298 (retransmission timer), RFC 8985 (tail loss probe), RFC 1191 (PMTU), RFC 5927
(ICMP).  Not supported: timestamps, urgent data, Fast Open, ECN.

One long file, because it has everything that may change the state of a connection.
"""

from __future__ import annotations

import errno
from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.stack.sock.keepalive import Keepalive
from podwire.emulator.net.stack.sock.mtu_search import BLACK_HOLE_TIMEOUTS
from podwire.emulator.net.stack.sock.settings import SocketSettings
from podwire.emulator.net.stack.sock.tcp_receive import Receiver
from podwire.emulator.net.stack.sock.tcp_send import DELAYED_ACK_S, Sender
from podwire.emulator.net.stack.sock.tcp_state import RECEIVING, SENDING, TRANSITIONS, Input, State
from podwire.emulator.net.wire.tcp import ACK, FIN, RST, SYN, Options
from podwire.emulator.net.wire.tcp_segment import NO_OPTIONS, SEQ_MASK, Segment

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.base.owner import Owner

DEFAULT_MSS: Final = 536  # RFC 9293 section 3.7.1: when the peer names none
MIN_MSS: Final = 48  # TCP_MIN_SND_MSS: so no peer can make us send tiny segments
ORPHAN_RETRIES: Final = 8  # net.ipv4.tcp_orphan_retries 0 means 8
TIME_WAIT_S: Final = 60.0  # TCP_TIMEWAIT_LEN
CHALLENGE_INTERVAL_S: Final = 0.5  # net.ipv4.tcp_invalid_ratelimit

# icmp_err_convert of Linux: (errno, fatal for an established connection's socket if it asks).
ICMP_UNREACHABLE_ERRNO: Final[dict[int, int]] = {
    0: errno.ENETUNREACH,
    1: errno.EHOSTUNREACH,
    2: errno.ENOPROTOOPT,
    3: errno.ECONNREFUSED,
    4: errno.EMSGSIZE,
    5: errno.EOPNOTSUPP,
    6: errno.ENETUNREACH,
    7: errno.EHOSTDOWN,
    8: errno.ENONET,
    9: errno.ENETUNREACH,
    10: errno.EHOSTUNREACH,
    11: errno.ENETUNREACH,
    12: errno.EHOSTUNREACH,
    13: errno.EHOSTUNREACH,
    14: errno.EHOSTUNREACH,
    15: errno.EHOSTUNREACH,
}


def icmp_errno(icmp_type: int, code: int) -> int:
    """The errno Linux gives for an ICMP error; 0 for types that are none."""
    if icmp_type == 3:
        return ICMP_UNREACHABLE_ERRNO.get(code, errno.EHOSTUNREACH)
    if icmp_type == 11:
        return errno.EHOSTUNREACH
    if icmp_type == 12:
        return errno.EPROTO
    return 0


class Endpoint(NamedTuple):
    """An address and a port."""

    ip: int
    port: int


class TcpInfo(NamedTuple):
    """What ``ss`` shows of one TCP socket; a listener's queues are its accept queue and backlog."""

    state: State
    receive_queue: int
    send_queue: int
    local: Endpoint
    remote: Endpoint
    cwnd: int
    rtt_s: float
    retransmits: int


# The default of ``TcpConnection.mib``, for connections outside a socket table.
_UNREAD_MIB: Final[dict[str, int]] = defaultdict(int)


def _nothing() -> None:
    """The default of ``TcpConnection.notify``."""


def _nowhere(_: TcpConnection) -> None:
    """The default of ``TcpConnection.schedule``."""


class TcpConnection:
    """A connection from SYN to the end of TIME_WAIT.

    ``notify`` is called when something an application waits for may have changed (connected,
    readable, room to write if ``wants_write_space``, ended); ``schedule`` when there is something
    to send.  ``error`` is the errno that ended it, 0 for an orderly end.
    """

    __slots__ = (
        "_ack_now",
        "_acks_owed",
        "_challenge_at",
        "_delack_at",
        "_iss",
        "_keepalive",
        "_linger_at",
        "_probes",
        "_replies",
        "_retries",
        "_syn_due",
        "_wants_probe",
        "_window_scale",
        "error",
        "local",
        "mib",
        "mss",
        "notify",
        "opened_at",
        "orphan",
        "owner",
        "queued_for_output",
        "rcv",
        "remote",
        "schedule",
        "settings",
        "snd",
        "soft_error",
        "state",
        "timer_at",
        "wants_write_space",
    )

    def __init__(
        self,
        local: Endpoint,
        remote: Endpoint,
        *,
        iss: int,
        mss: int,
        settings: SocketSettings | None = None,
    ) -> None:
        """``mss`` is what the path allows (its MTU less 40), ``iss`` our first number."""
        self.settings = settings = settings or SocketSettings()
        self._window_scale = settings.window_scale
        self.local = local
        self.remote = remote
        self.mss = mss
        self.state = State.CLOSED
        self.error = 0
        self.soft_error = 0
        self.orphan = False
        self.owner: Owner | None = None
        self.mib = _UNREAD_MIB
        self.wants_write_space = False
        self.notify: Callable[[], None] = _nothing
        self.schedule: Callable[[TcpConnection], None] = _nowhere
        self.queued_for_output = False  # the socket table's: already in its output queue
        self.timer_at: float | None = None  # the socket table's: the time of our entry in its heap
        self.opened_at = 0.0  # the socket table's, by its clock
        self.snd = Sender(iss, min(mss, DEFAULT_MSS), settings.max_send_buffer)
        self.rcv = Receiver(0, mss, settings.receive_buffer)
        self._iss = iss
        self._syn_due = False
        self._ack_now = False
        self._acks_owed = 0
        self._delack_at: float | None = None
        self._linger_at: float | None = None
        self._challenge_at = -CHALLENGE_INTERVAL_S
        self._retries = 0
        self._probes = 0
        self._wants_probe = False
        self._replies: list[Segment] = []
        self._keepalive: Keepalive | None = None

    def __repr__(self) -> str:
        return f"<TcpConnection {self.state.name} {self.local} -> {self.remote}>"

    def _transition(self, event: Input) -> None:
        self.state = TRANSITIONS[self.state, event]

    # -- the application's side ----------------------------------------------------------------

    def connect(self) -> None:
        """Active OPEN."""
        self._transition(Input.OPEN)
        self._syn_due = True
        self.schedule(self)

    def accept(self, syn: Segment) -> None:
        """Passive OPEN: become the child of a listener for this SYN."""
        self._take_syn(syn)
        self._transition(Input.SYN)
        self._syn_due = True
        self.schedule(self)

    @property
    def connected(self) -> bool:
        """True once established and until it has ended."""
        return self.state not in (State.CLOSED, State.SYN_SENT, State.SYN_RECEIVED)

    @property
    def send_queue(self) -> int:
        """Bytes written and not acknowledged."""
        return len(self.snd.buffer)

    def send(self, data: bytes | bytearray | memoryview) -> None:
        """Append to the stream; the caller bounds ``send_queue``.  Ignored once ended."""
        if self.state is State.CLOSED or self.snd.fin_queued:
            return
        self.snd.buffer += data
        if self.state in SENDING:
            self.schedule(self)

    def read(self) -> bytes:
        """Return and free all that arrived in order, b"" if nothing; see ``eof``.

        What arrived before an error can still be read after it, as in Linux.
        """
        data = self.rcv.read()
        if data and self.state in RECEIVING and self.rcv.window_update_due():
            self._ack_now = True
            self.schedule(self)
        return data

    @property
    def eof(self) -> bool:
        """The peer has sent FIN and everything before it was read."""
        return self.rcv.eof and not self.rcv.queued

    def shutdown(self) -> None:
        """Send FIN after what is queued; receiving continues (half-close).

        In SYN_RECEIVED it is queued until the connection is established.
        """
        state = self.state
        if self.snd.fin_queued or state not in (
            State.SYN_RECEIVED,
            State.ESTABLISHED,
            State.CLOSE_WAIT,
        ):
            return
        self.snd.fin_queued = True
        if state is not State.SYN_RECEIVED:
            self._transition(Input.CLOSE)
            self.schedule(self)

    def keep_alive(self, idle_s: float, interval_s: float, count: int, *, now: float) -> None:
        """End with ETIMEDOUT when the peer is gone, though nothing is sent (SO_KEEPALIVE).

        An argument that is 0 is taken from the tcp_keepalive sysctls.
        """
        if self.state is not State.CLOSED:
            settings = self.settings
            self._keepalive = Keepalive(
                idle_s or settings.keepalive_time_s,
                interval_s or settings.keepalive_interval_s,
                count or settings.keepalive_probes,
                now=now,
            )
            self.schedule(self)

    def time_wait_age(self, now: float) -> float:
        """Seconds in TIME_WAIT since the peer's last segment; 0 in other states."""
        if self.state is not State.TIME_WAIT or self._linger_at is None:
            return 0.0
        return now - (self._linger_at - TIME_WAIT_S)

    def close(self, *, now: float) -> None:
        """Close the socket: send RST if data is unread (RFC 2525 section 2.17), else FIN."""
        if self.orphan:
            return
        self.orphan = True
        self.notify = _nothing
        if self.state is State.SYN_SENT:
            self._end(0)
        elif self.rcv.queued and self.state is not State.CLOSED:
            self.abort()
        else:
            self.shutdown()
            if self.state is State.FIN_WAIT_2:
                self._linger_at = now + self.settings.fin_timeout_s
                self.schedule(self)

    def abort(self, error: int = 0) -> None:
        """Abort, with a RST if the peer knows the connection (RFC 9293 section 3.10.5)."""
        if self.state is State.CLOSED:
            return
        if self.state not in (State.SYN_SENT, State.TIME_WAIT):
            self._reply(self.snd.nxt, RST | ACK)
        self._end(error)
        self.schedule(self)

    # -- what arrives --------------------------------------------------------------------------

    def receive_segment(self, segment: Segment, *, now: float) -> None:
        """Take one segment (or super-segment) addressed to this connection."""
        state = self.state
        if state is State.CLOSED:
            return
        if state is State.SYN_SENT:
            self._receive_in_syn_sent(segment, now)
            return
        rcv = self.rcv
        payload = segment.payload
        flags = segment.flags
        seq = rcv.next + ((segment.seq - rcv.next + 0x80000000) & SEQ_MASK) - 0x80000000
        if state is State.SYN_RECEIVED and flags & SYN and seq == rcv.next - 1:
            if not flags & ACK:
                self._syn_due = True  # our SYN,ACK was lost
                return
            seq += 1  # the other half of a simultaneous open
            flags &= ~SYN
        end = seq + len(payload)
        self._probes = 0
        if self._keepalive is not None:
            self._keepalive.heard(now)

        # First, check the sequence number (with Linux's bounds: tcp_sequence()).
        if end < rcv.acked or seq > max(rcv.advertised, rcv.next):
            if flags & RST:
                return
            if state is State.TIME_WAIT and flags & FIN:
                self._linger_at = now + TIME_WAIT_S
            if payload or flags & (FIN | SYN):
                self._owe_ack()
            else:
                self._send_challenge_ack(now)
            return
        # Second, check RST (RFC 5961 section 3.2: only the exact number resets).
        if flags & RST:
            if seq == rcv.next:
                self._receive_reset()
            else:
                self._send_challenge_ack(now)
            return
        # Fourth, check SYN (RFC 5961 section 4.2).
        if flags & SYN:
            self._send_challenge_ack(now)
            return
        # Fifth, check ACK.
        if not flags & ACK or not self._receive_ack(segment, seq, flags, now):
            return
        # Seventh and eighth, process text and FIN.
        if payload or flags & FIN:
            self._receive_text(seq, payload, flags, now)

    def _take_syn(self, syn: Segment) -> None:
        """Learn the peer's sequence number and options."""
        options = syn.options
        snd = self.snd
        self.rcv = Receiver(syn.seq + 1, self.mss, self.settings.receive_buffer)
        snd.set_mss(max(MIN_MSS, min(self.mss, options.mss or DEFAULT_MSS)))
        if self.settings.mtu_probing > 1:
            snd.search_mtu()
        if options.wscale is not None:
            self.rcv.scale = self._window_scale
        snd.scale = min(options.wscale or 0, 14)  # RFC 7323 section 2.3
        snd.sack_ok = options.sack_ok

    def _receive_in_syn_sent(self, segment: Segment, now: float) -> None:
        flags = segment.flags
        snd = self.snd
        ack_ok = bool(flags & ACK) and segment.ack == snd.nxt & SEQ_MASK and snd.nxt > self._iss
        if flags & ACK and not ack_ok:
            if not flags & RST:
                self._send_reset(Segment(segment.ack, 0, RST, 0))
            return
        if flags & RST:
            if ack_ok:
                self._end(errno.ECONNREFUSED)
            return
        if not flags & SYN:
            return
        self._take_syn(segment)
        snd.start_window(segment.window, segment.seq, snd.nxt)
        if ack_ok:
            self._establish(Input.SYN_ACK, now)
            self._ack_now = True
            if segment.payload:
                self._receive_text(segment.seq + 1, segment.payload, flags, now)
        else:
            self._transition(Input.SYN)
            self._syn_due = True

    def _establish(self, event: Input, now: float) -> None:
        snd = self.snd
        snd.una = snd.nxt = self._iss + 1
        snd.rexmit = snd.lost_end = snd.recover = snd.una
        snd.rto_at = None
        if self._retries == 0:
            snd.sample_syn(now)
        snd.rtt.backoff = 0
        self._retries = 0
        self._syn_due = False
        self._transition(event)
        if snd.fin_queued:
            self._transition(Input.CLOSE)
        self.notify()

    def _receive_ack(self, segment: Segment, seq: int, flags: int, now: float) -> bool:
        """Process the ACK field; False if the segment ends here."""
        snd = self.snd
        una = snd.una
        ack = una + ((segment.ack - una + 0x80000000) & SEQ_MASK) - 0x80000000
        window = segment.window << snd.scale
        if self.state is State.SYN_RECEIVED:
            if not una < ack <= snd.nxt:
                self._send_reset(Segment(segment.ack, 0, RST, 0))
                return False
            self._establish(Input.SYN_ACKED, now)
            snd.start_window(window, seq, ack)
            una = snd.una
        if ack > snd.nxt:
            self._send_challenge_ack(now)
            return False
        if ack < una:
            if ack < una - max(snd.max_window, 1):
                self._send_challenge_ack(now)  # RFC 5961 section 5.2
                return False
            ack = una
        sack = [
            (una + ((left - una) & SEQ_MASK), una + ((right - una) & SEQ_MASK))
            for left, right in segment.options.sack
        ]
        pure = not segment.payload and not flags & (SYN | FIN)
        if snd.on_ack(seq, ack, window, sack, pure=pure, now=now):
            self._retries = 0
            self.soft_error = 0
            if self.wants_write_space:
                self.notify()
            if snd.fin_queued and snd.fin_acked:
                self._fin_acked(now)
        return self.state is not State.CLOSED

    def _fin_acked(self, now: float) -> None:
        state = self.state
        if state not in (State.FIN_WAIT_1, State.CLOSING, State.LAST_ACK):
            return
        self._transition(Input.FIN_ACKED)
        if self.state is State.FIN_WAIT_2 and self.orphan:
            self._linger_at = now + self.settings.fin_timeout_s
        elif self.state is State.TIME_WAIT:
            self._enter_time_wait(now)
        elif self.state is State.CLOSED:
            self._end(0, transition=False)

    def _receive_text(self, seq: int, payload: bytes, flags: int, now: float) -> None:
        if self.state not in RECEIVING:
            if self.state is State.TIME_WAIT:
                self._owe_ack()
                self._linger_at = now + TIME_WAIT_S
            return
        rcv = self.rcv
        if self.orphan and payload and seq + len(payload) > rcv.next:
            self.abort(errno.ECONNRESET)  # no program will read it (RFC 9293 section 3.10.4)
            return
        before = rcv.queued
        in_order = rcv.accept(seq, payload, bool(flags & FIN))
        if rcv.eof:
            self._ack_now = True
            self._transition(Input.FIN)
            if self.state is State.TIME_WAIT:
                self._enter_time_wait(now)
        elif not in_order or rcv.has_gap:
            self._owe_ack()
        elif rcv.unacked >= 2 * rcv.mss:
            self._ack_now = True
            if rcv.scale and self.snd.rtt.srtt is not None:
                rcv.grow(now, self.snd.rtt.srtt, self.settings.max_receive_buffer)
        elif payload and self._delack_at is None:
            self._delack_at = now + DELAYED_ACK_S
        if rcv.eof or rcv.queued != before:
            self.notify()

    def _enter_time_wait(self, now: float) -> None:
        self._linger_at = now + TIME_WAIT_S
        self.snd.rto_at = self._keepalive = None

    def _receive_reset(self) -> None:
        match self.state:
            case State.SYN_RECEIVED:
                self._end(errno.ECONNREFUSED)
            case State.CLOSE_WAIT:
                self._end(errno.EPIPE)
            case State.TIME_WAIT | State.CLOSING | State.LAST_ACK:
                self._end(0)
            case _:
                self._end(errno.ECONNRESET)

    def receive_icmp(self, icmp_type: int, code: int, mtu: int, seq: int) -> None:
        """An ICMP error quoted a segment of ours with wire sequence number ``seq``.

        Handled as Linux does: fatal while connecting, else only remembered for the timeout
        (RFC 5927); a smaller path MTU cuts the segments.  ``mtu`` 0 means the router named none.
        """
        snd = self.snd
        quoted = snd.una + ((seq - snd.una + 0x80000000) & SEQ_MASK) - 0x80000000
        if self.state is State.CLOSED or not snd.una <= quoted <= snd.nxt:
            return
        if icmp_type == 3 and code == 4:
            mss = max(MIN_MSS, (mtu or 576) - 40)
            if mss < snd.mss:
                self.mss = min(self.mss, mss)
                snd.on_mtu(mss)
                self.schedule(self)
            return
        error = icmp_errno(icmp_type, code)
        if not error:
            return
        if self.state in (State.SYN_SENT, State.SYN_RECEIVED):
            self._end(error)
        else:
            self.soft_error = error

    # -- timers --------------------------------------------------------------------------------

    def get_timer(self) -> float | None:
        """Return when to call ``handle_timer``; None if nothing waits."""
        at, probe_at = self.snd.rto_at, self.snd.probe_at
        if probe_at is not None and (at is None or probe_at < at):
            at = probe_at
        if self._delack_at is not None and (at is None or self._delack_at < at):
            at = self._delack_at
        if self._linger_at is not None and (at is None or self._linger_at < at):
            at = self._linger_at
        if self._keepalive is not None and (at is None or self._keepalive.at < at):
            at = self._keepalive.at
        return at

    def handle_timer(self, *, now: float) -> None:
        """Do what is due; call ``segments_to_send`` afterwards."""
        snd = self.snd
        if self._delack_at is not None and now >= self._delack_at:
            self._delack_at = None
            self._ack_now = True
        if self._linger_at is not None and now >= self._linger_at:
            self._linger_at = None
            if self.state is State.TIME_WAIT:
                self._transition(Input.TIMEOUT_2MSL)
            self._end(0, transition=self.state is not State.CLOSED)
            return
        if snd.rto_at is not None and now >= snd.rto_at and snd.probe_at != snd.rto_at:
            self._retransmission_timeout()
        elif snd.probe_at is not None and now >= snd.probe_at and snd.on_probe_timeout(now):
            self.mib["TcpExtTCPLossProbes"] += 1
        if self._keepalive is not None and now >= self._keepalive.at:
            # What is sent again anyway is a probe, too.
            if snd.una == snd.nxt and self._keepalive.has_lost_peer(now):
                self.abort(errno.ETIMEDOUT)
            elif snd.una == snd.nxt:
                self._wants_probe = True
            else:
                self._keepalive.heard(now)

    def _retransmission_timeout(self) -> None:
        snd = self.snd
        match self.state:
            case State.SYN_SENT:
                limit = self.settings.syn_retries
            case State.SYN_RECEIVED:
                limit = self.settings.synack_retries
            case _:
                limit = ORPHAN_RETRIES if self.orphan else self.settings.retries2
        if snd.una == snd.nxt:
            # A peer that answers probes of its zero window may keep it shut (RFC 9293 section
            # 3.8.6.1).
            self._probes += 1
            self._retries += self.orphan
            if self._probes > limit or self._retries > limit:
                self.abort(self.soft_error or errno.ETIMEDOUT)
            elif snd.on_persist():
                self._wants_probe = True
            return
        self._retries += 1
        if self._retries > limit:
            # The peer does not answer any more.
            self.mib["TcpExtTCPAbortOnTimeout"] += 1
            self._end(self.soft_error or errno.ETIMEDOUT)
            return
        self.mib["TcpExtTCPTimeouts"] += 1
        if self.state in (State.SYN_SENT, State.SYN_RECEIVED):
            snd.rtt.backoff += 1
            snd.rto_at = None
            self._syn_due = True
        else:
            if self.settings.mtu_probing and self._retries > BLACK_HOLE_TIMEOUTS:
                snd.search_mtu()
            snd.on_timeout()

    # -- what goes out -------------------------------------------------------------------------

    def segments_to_send(self, *, now: float) -> list[Segment]:
        """Return what is due now; the caller sends it in this order."""
        out, self._replies = self._replies, []
        state = self.state
        if self._syn_due:
            self._syn_due = False
            out.append(self._syn(now))
        elif state in SENDING and (self.snd.una < self.snd.last):
            ack, window, options = -1, 0, NO_OPTIONS
            for seq, payload, flags, gso_size in self.snd.poll(now):
                if ack < 0:
                    window = self.rcv.window_field()
                    ack = self.rcv.next & SEQ_MASK
                    options = self._sack_options()
                fields = (seq & SEQ_MASK, ack, ACK | flags, window, payload, options, gso_size)
                out.append(tuple.__new__(Segment, fields))
            if ack >= 0:
                self._clear_ack()
        if self._wants_probe:
            self._wants_probe = False
            out.append(self._ack_segment(self.snd.una - 1))  # old number: the peer must answer
        if (self._ack_now or self._acks_owed) and state is not State.CLOSED:
            out += [self._ack_segment(self.snd.nxt) for _ in range(self._acks_owed or 1)]
        self._clear_ack()
        return out

    def _clear_ack(self) -> None:
        self._ack_now = False
        self._acks_owed = 0
        if not self.rcv.unacked:
            self._delack_at = None

    def _syn(self, now: float) -> Segment:
        snd = self.snd
        if snd.nxt > self._iss:
            self.mib["TcpExtTCPSynRetrans"] += 1
        snd.nxt = self._iss + 1
        if self._retries == 0:
            snd.time_syn(now)
        snd.rto_at = now + snd.rtt.rto()
        if self.state is State.SYN_SENT:
            options = Options(mss=self.mss, wscale=self._window_scale, sack_ok=True)
            return Segment(self._iss & SEQ_MASK, 0, SYN, min(self.rcv.limit, 0xFFFF), b"", options)
        wscale = self._window_scale if self.rcv.scale else None
        options = Options(mss=self.mss, wscale=wscale, sack_ok=snd.sack_ok)
        window = self.rcv.window_field(syn=True)
        ack = self.rcv.next & SEQ_MASK
        return Segment(self._iss & SEQ_MASK, ack, SYN | ACK, window, b"", options)

    def _sack_options(self) -> Options:
        if not self.snd.sack_ok or not self.rcv.has_gap:
            return NO_OPTIONS
        blocks = self.rcv.sack_blocks()
        return Options(sack=tuple((left & SEQ_MASK, right & SEQ_MASK) for left, right in blocks))

    def _ack_segment(self, seq: int) -> Segment:
        window = self.rcv.window_field()
        ack = self.rcv.next & SEQ_MASK
        return Segment(seq & SEQ_MASK, ack, ACK, window, b"", self._sack_options())

    def _owe_ack(self) -> None:
        """Send an ACK for this segment alone: without SACK the peer counts duplicate ACKs."""
        if self.snd.sack_ok:
            self._ack_now = True
        else:
            self._acks_owed += 1

    def _send_challenge_ack(self, now: float) -> None:
        """Send a challenge ACK, at a limited rate (RFC 5961)."""
        if now - self._challenge_at >= CHALLENGE_INTERVAL_S:
            self._challenge_at = now
            self._ack_now = True

    def _reply(self, seq: int, flags: int) -> None:
        self._send_reset(Segment(seq & SEQ_MASK, self.rcv.next & SEQ_MASK, flags, 0))

    def _send_reset(self, segment: Segment) -> None:
        self.mib["TcpOutRsts"] += 1
        self._replies.append(segment)

    def _end(self, error: int, *, transition: bool = True) -> None:
        if self.state in (State.ESTABLISHED, State.CLOSE_WAIT):
            self.mib["TcpEstabResets"] += 1
        elif error and self.state in (State.SYN_SENT, State.SYN_RECEIVED):
            self.mib["TcpAttemptFails"] += 1
        if transition:
            self._transition(Input.DELETE)
        self.error = error
        self.snd.rto_at = self.snd.probe_at = None
        self._delack_at = self._linger_at = self._keepalive = None
        self._syn_due = self._ack_now = self._wants_probe = False
        self._acks_owed = 0
        self.snd.buffer.clear()
        self.notify()

    def pending_timer(self) -> tuple[str, float, int] | None:
        """Return the timer that ``ss -o`` shows: its name, its time, and the retries so far."""
        snd = self.snd
        if snd.rto_at is not None:
            if snd.una == snd.nxt:
                return "persist", snd.rto_at, self._probes
            return "on", snd.rto_at, self._retries
        if self._linger_at is not None:
            return "timewait", self._linger_at, 0
        if self._keepalive is not None:
            return "keepalive", self._keepalive.at, self._keepalive.unanswered
        return None

    def info(self) -> TcpInfo:
        """A snapshot for ``ss``."""
        snd = self.snd
        return TcpInfo(
            self.state,
            self.rcv.queued,
            len(snd.buffer) + (self.state is State.SYN_SENT),  # Linux counts the SYN
            self.local,
            self.remote,
            snd.cc.cwnd // snd.mss,
            snd.rtt.srtt or 0.0,
            snd.retransmits,
        )
