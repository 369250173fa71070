"""The daemons of a node as systemd units: their logs, systemctl and journalctl."""
