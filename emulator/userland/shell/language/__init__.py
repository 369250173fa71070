"""The shell language: tokens, grammar, arithmetic, interpreter."""
