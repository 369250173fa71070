"""What only the first machine does: it admits and removes machines and their nodes."""
