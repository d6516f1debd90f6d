"""Run host programs: the trio driver, the watchdog, output capture, debugging and teardown."""
