"""asyncio transports, streams and HTTP over the emulated stack."""
