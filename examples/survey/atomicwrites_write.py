"""atomicwrites: replace a file twice."""

from pathlib import Path

from atomicwrites import atomic_write


def main():
    for version in ("1", "2"):
        with atomic_write("data", overwrite=True) as file:
            file.write(version * 600)
        print(version)


def check(printed):
    if printed:
        assert Path("data").read_text() in (printed[-1] * 600, "2" * 600), "the file is damaged or out of date"
