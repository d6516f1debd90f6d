"""The exit status of a converter is ignored, so an upload is acknowledged although its converter was killed."""

import subprocess

from service import CORRECTED, DATA, read, route

CONVERTER = 'sleep 0.05 && echo "$1" > "$1.part" && mv "$1.part" "$1.done"'


def add(item: int) -> None:
    """Convert an upload, and store the result."""
    subprocess.run(["sh", "-c", CONVERTER, "convert", str(item)], cwd=DATA, check=CORRECTED)


application = route(add, read)
