"""Run host programs: the trio driver, the watchdog, output capture, debugging and teardown."""

from ..base.platform import require_platform

require_platform()
