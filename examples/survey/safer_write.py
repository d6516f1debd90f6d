"""safer: replace a file twice, through a temporary file."""

from pathlib import Path

import safer


def main():
    for version in ("1", "2"):
        with safer.open("data", "w", temp_file=True) as file:
            file.write(version * 600)
        print(version)


def check(printed):
    if printed:
        assert Path("data").read_text() in (printed[-1] * 600, "2" * 600), "the file is damaged or out of date"
