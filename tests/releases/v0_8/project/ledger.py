"""A script that renames a file before it is synced, unless `IS_FIXED`."""

import json
import os
from pathlib import Path

IS_FIXED = False


def main():
    with Path("state.tmp").open("w") as file:
        json.dump({"balance": 100}, file)
        if IS_FIXED:
            file.flush()
            os.fsync(file.fileno())
    Path("state.tmp").replace("state.json")


def check():
    if Path("state.json").exists():
        json.loads(Path("state.json").read_text())
