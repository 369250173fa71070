"""Shell completion, with argcomplete."""
