"""Commands that report system information or run other commands."""
