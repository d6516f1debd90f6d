"""Explain a failure that follows a kill or a power loss, by running its schedule again with an observer."""
