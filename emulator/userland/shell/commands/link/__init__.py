"""Commands that shape, configure and measure links."""
