"""Run host programs: the trio driver, the watchdog, output capture, debugging and teardown."""

from ..base.platform import require_platform

require_platform()

# ruff: noqa: E402  # these modules import only on a supported platform
from .deadlines import locate_caller
from .host_errors import NO_REFUSAL, locate
from .host_threads import HostThread
from .waits import Wait

__all__ = ["NO_REFUSAL", "HostThread", "Wait", "locate", "locate_caller"]
