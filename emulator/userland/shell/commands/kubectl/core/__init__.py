"""What kubectl prints and sends, without I/O."""
