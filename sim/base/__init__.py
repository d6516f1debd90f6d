"""Helpers that know nothing of hosts: stack frames, errors of user code, the platform, and which world a thread is driving."""
