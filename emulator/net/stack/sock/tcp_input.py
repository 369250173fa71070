"""How a TCP connection handles arriving segments and ICMP errors; see ``tcp.py``."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.sock.errors import icmp_errno
from podwire.emulator.net.stack.sock.tcp_output import DEFAULT_MSS, TcpOutput
from podwire.emulator.net.stack.sock.tcp_receive import Receiver
from podwire.emulator.net.stack.sock.tcp_recovery import ACK_DELAYS_PER_FLOOR, DELAYED_ACK_S
from podwire.emulator.net.stack.sock.tcp_state import (
    CLOSED,
    CLOSING,
    FIN_WAIT_1,
    FIN_WAIT_2,
    LAST_ACK,
    RECEIVING,
    SYN_RECEIVED,
    SYN_SENT,
    TIME_WAIT,
    Input,
    State,
)
from podwire.emulator.net.wire import ipv6, tcp
from podwire.emulator.net.wire.tcp import ACK, FIN, RST, SYN
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment

MIN_MSS: Final = 48  # TCP_MIN_SND_MSS: so no peer can make us send tiny segments
TIME_WAIT_S: Final = 60.0  # TCP_TIMEWAIT_LEN


class TcpInput(TcpOutput):
    """The part of ``TcpConnection`` that follows RFC 9293 section 3.10.7."""

    __slots__ = ()

    def receive_segment(self, segment: Segment, *, now: float) -> None:
        """Take one segment (or super-segment) addressed to this connection."""
        state = self.state
        if state is CLOSED:
            return
        if state is SYN_SENT:
            self._receive_in_syn_sent(segment, now)
            return
        rcv = self.rcv
        payload = segment.payload
        flags = segment.flags
        seq = rcv.next + ((segment.seq - rcv.next + 0x80000000) & SEQ_MASK) - 0x80000000
        if state is SYN_RECEIVED and flags & SYN and seq == rcv.next - 1:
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
        if end < rcv.acked or (seq > rcv.next and seq > rcv.advertised):
            if flags & RST:
                return
            if state is TIME_WAIT and flags & FIN:
                self._linger_at = now + TIME_WAIT_S
            if payload or flags & (FIN | SYN):
                if end < rcv.acked:
                    rcv.note_duplicate(seq, end)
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
                self._end(linux.ECONNREFUSED)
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
        snd.rto_at = None
        if self._retries == 0:
            snd.sample_syn(now)
        snd.rtt.backoff = 0
        self._retries = 0
        self._syn_due = False
        self._transition(event)
        if snd.fin_queued:
            self._transition(Input.CLOSE)
        if self.observer is not None:
            self.observer.established()
        self.notify()

    def _receive_ack(self, segment: Segment, seq: int, flags: int, now: float) -> bool:
        """Process the ACK field; False if the segment ends here."""
        snd = self.snd
        una = snd.una
        ack = una + ((segment.ack - una + 0x80000000) & SEQ_MASK) - 0x80000000
        window = segment.window << snd.scale
        if self.state is SYN_RECEIVED:
            if not una < ack <= snd.nxt:
                self._send_reset(Segment(segment.ack, 0, RST, 0))
                return False
            self._establish(Input.SYN_ACKED, now)
            snd.start_window(window, seq, ack)
            una = snd.una
        if ack > snd.nxt:
            self._send_challenge_ack(now)
            return False
        if ack < una and ack < una - max(snd.max_window, 1):
            self._send_challenge_ack(now)  # RFC 5961 section 5.2
            return False
        sack: list[tuple[int, int]] = []
        if blocks := segment.options.sack:
            base = una - 0x80000000  # the report of a duplicate is below SND.UNA
            sack = [
                (base + ((left - base) & SEQ_MASK), base + ((right - base) & SEQ_MASK))
                for left, right in blocks
            ]
        pure = not segment.payload and not flags & (SYN | FIN)
        if snd.on_ack(seq, ack, window, sack, pure=pure, now=now):
            self._retries = 0
            self.soft_error = 0
            if self.wants_write_space:
                self.notify()
            if snd.fin_queued and snd.fin_acked:
                self._fin_acked(now)
        return self.state is not CLOSED

    def _fin_acked(self, now: float) -> None:
        state = self.state
        if state not in (FIN_WAIT_1, CLOSING, LAST_ACK):
            return
        self._transition(Input.FIN_ACKED)
        if self.state is FIN_WAIT_2 and self.orphan:
            self._linger_at = now + self.settings.fin_timeout_s
        elif self.state is TIME_WAIT:
            self._enter_time_wait(now)
        elif self.state is CLOSED:
            self._end(0, transition=False)

    def _receive_text(self, seq: int, payload: bytes, flags: int, now: float) -> None:
        if self.state not in RECEIVING:
            if self.state is TIME_WAIT:
                self._owe_ack()
                self._linger_at = now + TIME_WAIT_S
            return
        rcv = self.rcv
        if self.orphan and payload and seq + len(payload) > rcv.next:
            self.abort(linux.ECONNRESET)  # no program will read it (RFC 9293 section 3.10.4)
            return
        before = rcv.queued
        in_order = rcv.accept(seq, payload, bool(flags & FIN))
        if rcv.eof:
            self._ack_now = True
            self._transition(Input.FIN)
            if self.state is TIME_WAIT:
                self._enter_time_wait(now)
        elif not in_order or rcv.has_gap:
            self._owe_ack()
        elif rcv.unacked >= 2 * rcv.mss:
            self._ack_now = True
            if rcv.scale and self.snd.rtt.srtt is not None:
                rcv.grow(now, self.snd.rtt.srtt, self.settings.max_receive_buffer)
        elif payload and self._delack_at is None:
            self._delack_at = now + max(DELAYED_ACK_S, self.snd.rtt.floor / ACK_DELAYS_PER_FLOOR)
        if rcv.eof or rcv.queued != before:
            if self.observer is not None:
                self.observer.received(rcv.queued - before)
            self.notify()

    def _enter_time_wait(self, now: float) -> None:
        self._linger_at = now + TIME_WAIT_S
        self.snd.rto_at = self._keepalive = None

    def _receive_reset(self) -> None:
        match self.state:
            case State.SYN_RECEIVED:
                self._end(linux.ECONNREFUSED)
            case State.CLOSE_WAIT:
                self._end(linux.EPIPE)
            case State.TIME_WAIT | State.CLOSING | State.LAST_ACK:
                self._end(0)
            case _:
                self._end(linux.ECONNRESET)

    def receive_icmp(self, icmp_type: int, code: int, mtu: int, seq: int) -> None:
        """An ICMP error quoted a segment of ours with wire sequence number ``seq``.

        Handled as Linux does: fatal while connecting, else only remembered for the timeout
        (RFC 5927); a smaller path MTU cuts the segments.  ``mtu`` 0 means the router named none.
        """
        snd = self.snd
        quoted = snd.una + ((seq - snd.una + 0x80000000) & SEQ_MASK) - 0x80000000
        if self.state is CLOSED or not snd.una <= quoted <= snd.nxt:
            return
        family = family_of(self.remote.ip)
        error = icmp_errno(icmp_type, code, family.version)
        if error == linux.EMSGSIZE:
            mss = max(MIN_MSS, (mtu or 576) - family.header_len - tcp.HEADER_LEN)
            if mss < snd.mss and (family.version == 4 or mtu >= ipv6.MIN_MTU):
                self.mss = min(self.mss, mss)
                snd.on_mtu(mss)
                self.schedule(self)
            return
        if not error:
            return
        if self.state in (SYN_SENT, SYN_RECEIVED):
            self._end(error)
        else:
            self.soft_error = error
