"""Put the top-level folders into the package where the symbolic links to them are missing.

A zip archive, and a checkout by Git for Windows, have a small text file in place of each link.
"""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LINKED = ("explore", "model", "properties", "real", "report", "sim")


class IncludeLinkedFolders(BuildHookInterface):  # type: ignore[type-arg]
    """The build hook of wheels and source distributions."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add each folder that is not reachable inside `killpoint/`.  An editable install finds them when it is imported."""
        root = Path(self.root)
        if version != "editable":
            missing = [name for name in LINKED if not (root / "killpoint" / name).is_dir()]
            build_data["force_include"].update({str(root / name): f"killpoint/{name}" for name in missing})
