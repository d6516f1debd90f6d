"""Entry point for `python -m killpoint.model.civictrust.command`, which works when `civictrust` is not on PATH."""

import sys

from . import main

if __name__ == "__main__":
    sys.exit(main())
