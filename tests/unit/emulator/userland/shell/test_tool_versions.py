"""Which ``ip`` and ``ping`` an image has, and the iptables extensions that are not emulated."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import memory, place


async def in_image(image: str, script: str) -> tuple[int, str]:
    out = Buffer()
    context = replace(place(memory()), commands=image_commands(("busybox", image)), style="busybox")
    context.ns.link_set("lo", up=True)
    status = await run_command(context.redirected(stdout=out, stderr=out), ["sh", "-c", script])
    return status, out.text


@pytest.mark.parametrize("image", ["netshoot", "network-multitool"])
async def test_troubleshooting_images_have_iproute2_and_iputils(image: str) -> None:
    assert "RX:" in (await in_image(image, "ip -s link"))[1]
    assert '"ifname":"lo"' in (await in_image(image, "ip -j address"))[1]
    assert "icmp_seq=1" in (await in_image(image, "ping -c 1 127.0.0.1"))[1]
    assert " seq=0" in (await in_image(image, "busybox ping -c 1 127.0.0.1"))[1]
    inner = "ip netns add a; ip netns exec a ls /none"
    assert "ls: /none:" in (await in_image(image, inner))[1]


@pytest.mark.parametrize("words", ["-s link", "-d link", "-br a", "-j a", "netns", "xfrm"])
async def test_busybox_ip_rejects_what_it_lacks(words: str) -> None:
    status, text = await in_image("busybox", f"ip {words}")
    assert (status, text[:7]) == (1, "BusyBox")


async def test_a_package_replaces_the_applet() -> None:
    assert "RX:" in (await in_image("alpine", "apk add iproute2; ip -s link"))[1]


@pytest.mark.parametrize("words", ["-m string --string a", "-j NFLOG", "-j TTL --ttl-set 3"])
async def test_other_iptables_extensions_are_not_emulated(words: str) -> None:
    status, err = await in_image("netshoot", f"iptables -t mangle -A OUTPUT {words}")
    assert status == 2
    assert "is not emulated" in err


async def test_curl_reports_a_protocol_that_is_not_emulated_even_if_silent() -> None:
    status, text = await in_image("netshoot", "curl -s ftp://127.0.0.1:80")
    assert status
    assert "not emulated" in text
