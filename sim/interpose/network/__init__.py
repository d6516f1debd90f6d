"""Sockets, name resolution and polling."""
