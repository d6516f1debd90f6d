"""Helpers that the checkers share: atomic file writes, time formatting, interruption and garbage collection control."""
