"""The parts to which a `Session` delegates, from the start of a run to its record.  `session.py` explains how they fit together."""
