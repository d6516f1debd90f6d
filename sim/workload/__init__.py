"""The clients' part of a run: their program, their calls and loads, the set-ups, and the keys that they have written.

Real runs share most of these rules.
"""
