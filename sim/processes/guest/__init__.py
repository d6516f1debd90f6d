"""The modules that run inside the Python processes of an app.  Those import them from this folder, and not as a package."""

from ...base.platform import require_platform

require_platform()
