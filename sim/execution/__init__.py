"""The parts of a session: validation, operations, injected faults, and the check for hangs."""
