"""The Guestbook's frontend: its page, and its script with and without Redis."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.support.programs.image_pods import in_virtual_time
from tests.support.programs.small_redis import SmallRedis

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePods

GET = "/guestbook.php?cmd=get&key=messages"
SET = "/guestbook.php?cmd=set&key=messages&value=,first,a%20%22b%22"


def test_messages_are_kept_in_redis() -> None:
    async def scenario(pods: ImagePods) -> None:
        by_name = pods.run("gcr.io/google-samples/gb-frontend:v4", GET_HOSTS_FROM="dns")
        by_variable = pods.run(
            "gcr.io/google_samples/gb-frontend:v3",
            GET_HOSTS_FROM="env",
            REDIS_MASTER_SERVICE_HOST="10.2.59.2",
            REDIS_SLAVE_SERVICE_HOST="10.2.59.2",
        )
        head, body = await pods.ask(by_name, GET)
        assert head.status == 200
        assert b"getaddrinfo failed: Name does not resolve [tcp://redis-slave:6379]" in body
        assert b"Connection refused [tcp://10.2.59.2:6379]" in (await pods.ask(by_variable, SET))[1]

        redis = SmallRedis()
        await redis.start(pods.client)
        pods.services = {"redis-master": ["10.2.59.2"], "redis-slave": ["10.2.59.2"]}
        assert (await pods.ask(by_name, GET))[1] == b'{"data": ""}'
        head, body = await pods.ask(by_name, SET)
        assert (head.get("Content-Type"), body) == ("application/json", b'{"message": "Updated"}')
        assert redis.values[b"messages"] == b',first,a "b"'
        assert (await pods.ask(by_variable, GET))[1] == b'{"data": ",first,a "b""}'
        newer = pods.run("gcr.io/google-samples/gb-frontend:v5", GET_HOSTS_FROM="dns")
        await pods.until(lambda: "AH00094" in newer.log)
        assert b"[tcp://redis-follower:6379]" in (await pods.ask(newer, GET))[1]

    in_virtual_time(scenario)


def test_page_needs_nothing_from_elsewhere() -> None:
    async def scenario(pods: ImagePods) -> None:
        frontend = pods.run("gcr.io/google-samples/gb-frontend:v4")
        head, page = await pods.ask(frontend, "/")
        assert head.get("Content-Type") == "text/html"
        assert b"<title>Guestbook</title>" in page
        assert b'src="controllers.js"' in page
        script = (await pods.ask(frontend, "/controllers.js"))[1]
        assert b"http:" not in page + script
        assert b"PHP Version 5.6.20" in (await pods.ask(frontend, "/guestbook.php"))[1]
        assert (await pods.ask(frontend, "/nosuch"))[0].status == 404
        assert '"GET /controllers.js HTTP/1.1" 200 ' in frontend.log
        assert frontend.log.count("AH00558") == 2

    in_virtual_time(scenario)
