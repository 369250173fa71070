"""Commands for files and directories."""
