"""Virtual time: a deterministic event loop, an in-memory network, hosts that crash and restart.

Agents are plain asyncio programs and run unchanged on this loop.  ``simulate(main, seed=…)`` runs a
coroutine in a world where a day passes in milliseconds and a seed replays every packet.
"""
