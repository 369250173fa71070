"""The component that carries traffic for the addresses of other machines."""
