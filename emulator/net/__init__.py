"""The emulated network: addresses, codecs, the Linux stack, and the transports between nodes."""
