"""Detect the escapes of C code, which raises no audit events."""
