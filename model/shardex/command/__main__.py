"""Run `shardex` as `python -m killpoint.model.shardex.command`, which works even if the script is not on the PATH."""

import sys

from . import main

if __name__ == "__main__":
    sys.exit(main())
