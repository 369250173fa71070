"""The local protocols: kernel, direct, static and device."""
