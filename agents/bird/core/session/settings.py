"""Derives the parameters of a session's parts from the protocol's configuration."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.agents.bird.core.config import BgpConfig
from podwire.agents.bird.core.filters.language import Source
from podwire.agents.bird.core.messages.attribute_decoder import DecodeContext
from podwire.agents.bird.core.net import Afi
from podwire.agents.bird.core.routes.channel import Channel
from podwire.agents.bird.core.routes.export import ExportContext
from podwire.agents.bird.core.routes.update_receiver import LoopChecks
from podwire.emulator.net.addr import IP_MAX, V6, pack_ip, unpack_ip

if TYPE_CHECKING:
    from podwire.agents.bird.core.config import ChannelConfig
    from podwire.agents.bird.core.session.connection import Connection
    from podwire.agents.bird.core.session.speaker_interface import SpeakerInterface


def cluster_id(config: BgpConfig, speaker: SpeakerInterface) -> int:
    """The cluster of a route reflector: configured, else the router id."""
    return config.rr_cluster_id or speaker.router_id


def source_address(config: BgpConfig, speaker: SpeakerInterface) -> int:
    """Our emulated address of the session; ``::`` while the machine has none of IPv6."""
    if config.source_address or config.neighbor <= IP_MAX:
        return config.source_address or speaker.router_id
    return V6 | unpack_ip(speaker.ipv6_address_for(config.neighbor, "global"))


def ttl(config: BgpConfig) -> tuple[int, int]:
    """TTL to send with, least TTL to accept or 0 (RFC 5082)."""
    if config.ttl_security:
        return 255, 256 - (config.multihop or 1)
    return config.multihop or (64 if config.internal else 1), 0


def make_channel(config: BgpConfig, speaker: SpeakerInterface, afi: Afi) -> Channel:
    """One family's place in its table."""
    settings = config.channel(afi)
    assert settings is not None
    channel = Channel(
        config.name,
        Source.BGP,
        speaker.tables[afi],
        speaker.resolvers[afi],
        settings.import_filter,
        settings.preference,
    )
    channel.external = not config.internal
    channel.neighbor = config.neighbor
    channel.med_metric = config.med_metric
    channel.path_metric = config.path_metric
    channel.prefer_older = config.prefer_older
    channel.receive_limit = settings.receive_limit
    channel.import_limit = settings.import_limit
    if config.rr_client:
        channel.cluster_id = cluster_id(config, speaker)
    return channel


def decode_context(config: BgpConfig, speaker: SpeakerInterface, *, as4: bool) -> DecodeContext:
    """The parameters for decoding the peer's attributes."""
    channel = config.channel(config.afi)
    return DecodeContext(
        as4=as4,
        internal=config.internal,
        loopback=config.neighbor >> 24 == 127,
        own_address=pack_ip(source_address(config, speaker)),
        enforce_first_as=config.peer_as if config.enforce_first_as else 0,
        default_local_pref=config.default_local_pref,
        preference=0 if channel is None else channel.preference,
    )


def loop_checks(config: BgpConfig, speaker: SpeakerInterface) -> LoopChecks:
    """The values that show that a route came from us."""
    reflects = config.rr_client or config.rr_cluster_id is not None
    cluster = cluster_id(config, speaker) if reflects else speaker.router_id
    return LoopChecks(config.local_as, config.allow_local_as, speaker.router_id, cluster)


def export_context(
    config: BgpConfig,
    speaker: SpeakerInterface,
    afi: Afi,
    settings: ChannelConfig,
    connection: Connection,
) -> ExportContext:
    """The parameters for the export of our routes.

    Without ``next hop address``, IPv6 routes over IPv4 get the IPv4-mapped source address.  Over
    IPv6, a neighbour without ``multihop`` also gets our link-local address (RFC 2545 §3).
    """
    negotiated = connection.negotiated
    assert negotiated is not None
    own = pack_ip(source_address(config, speaker))
    if afi is Afi.IPV6 and len(own) == 4:
        own = b"\0" * 10 + b"\xff\xff" + own
    elif afi is Afi.IPV6 and not config.multihop:
        own += speaker.ipv6_address_for(config.neighbor, "link")
    return ExportContext(
        internal=config.internal,
        local_as=config.local_as,
        as4=negotiated.as4,
        limit=connection.send_limit,
        next_hop=settings.next_hop_address or own,
        rr_client=config.rr_client,
        cluster_id=cluster_id(config, speaker),
        rs_client=config.rs_client,
        long_lived=negotiated.peer_long_lived is not None,
        graceful_shutdown=config.graceful_shutdown,
        default_local_pref=config.default_local_pref,
        single_hop_dev=single_hop_dev(config, speaker),
        neighbor=b"" if config.multihop else pack_ip(config.neighbor),
    )


def single_hop_dev(config: BgpConfig, speaker: SpeakerInterface) -> str:
    """The interface to a neighbour without ``multihop``; "" for others."""
    return "" if config.multihop else speaker.interface_to(config.neighbor)


def fixed_settings(config: BgpConfig) -> BgpConfig:
    """A configuration without the settings that can change during a session."""
    plain = BgpConfig(name="plain", neighbor=1, peer_as=1, local_as=1)
    timers = replace(
        plain.timers, hold_s=config.timers.hold_s, keepalive_s=config.timers.keepalive_s
    )
    return replace(
        config,
        description="",
        shutdown_message="",
        disabled=False,
        timers=timers,
        ipv4=_fixed_channel_settings(config.ipv4),
        ipv6=_fixed_channel_settings(config.ipv6),
    )


def _fixed_channel_settings(settings: ChannelConfig | None) -> ChannelConfig | None:
    if settings is None:
        return None
    plain = type(settings)()
    return replace(
        settings,
        import_filter=plain.import_filter,
        export_filter=plain.export_filter,
        next_hop=plain.next_hop,
        receive_limit=None,
        import_limit=None,
        export_limit=None,
        keep_filtered=False,
    )
