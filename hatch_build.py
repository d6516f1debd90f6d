"""Adapt builds to the layout of the checkout, in which `killpoint/` links to three folders at the top."""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LINKED = ("model", "properties", "sim")
INSTALLED = ("killpoint", "_killpoint_pytest.py")


class CheckoutLayout(BuildHookInterface):  # type: ignore[type-arg]
    """The build hook of wheels, source distributions and editable installations."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Prepare one build."""
        root = Path(self.root)
        if version == "editable":
            link_installed_names(root)
            return
        # A zip archive, and a checkout by Git for Windows, have a small text file in place of each link.
        missing = [name for name in LINKED if not (root / "killpoint" / name).is_dir()]
        build_data["force_include"].update({str(root / name): f"killpoint/{name}" for name in missing})


def link_installed_names(root: Path) -> None:
    """Create the folder that an editable installation puts on the import path.

    With the checkout itself on the path, `tests`, `docs` and `model` would be importable in every project of the environment.
    Hatchling's `dev-mode-exact` avoids that too, but type checkers cannot follow its import hook.
    """
    folder = root / ".editable"
    folder.mkdir(exist_ok=True)
    for name in INSTALLED:
        (folder / name).unlink(missing_ok=True)
        (folder / name).symlink_to(Path("..", name))
