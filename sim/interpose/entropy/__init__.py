"""Sources of randomness: `random`, `uuid`, `os.urandom`, and the addresses behind `id` and `hash`."""
