"""Complete the package when it is built.

A zip archive, and a checkout by Git for Windows, have a small text file in place of each symbolic link.  A build from them gets the
top-level folders instead.

pip compiles the modules of a wheel, but not those of an editable install.  Where Python may not write bytecode, as in many containers,
each command and each fresh process would compile Killpoint again.
"""

import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LINKED = ("explore", "model", "properties", "real", "report", "sim")


def compile_checkout(root: Path) -> None:
    """Write the package's bytecode, on all cores.  A failure, as in a read-only checkout, only leaves the work to the import."""
    folders = [root / "killpoint"]
    for name in LINKED:  # compileall follows a link only if it is an argument
        link = root / "killpoint" / name
        folders.append(link if link.is_dir() else root / name)
    subprocess.run([sys.executable, "-m", "compileall", "-q", "-j0", *folders], check=False)  # noqa: S603


class CompletePackage(BuildHookInterface):  # type: ignore[type-arg]
    """The build hook of wheels and source distributions."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Add each folder that is not reachable inside `killpoint/`.  An editable install finds them when it is imported."""
        root = Path(self.root)
        if version == "editable":
            compile_checkout(root)
        else:
            missing = [name for name in LINKED if not (root / "killpoint" / name).is_dir()]
            build_data["force_include"].update({str(root / name): f"killpoint/{name}" for name in missing})
