"""Type-check programs as users write them: the README's, the tutorials', and the cases in `tests/project/type_checks/`.

Usage: python .ci/check_types.py [--cache-dir FOLDER] [PATH ...]

A path is a page of the manual, a folder of modules or one module.  A planted mistake in the cases has a `type: ignore` comment
with its error code, so mypy reports the comment if it misses the mistake.  All programs share one run of mypy, with the project's settings.
After `mypy -p killpoint` it therefore takes a few seconds.
"""

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[1]

_EXCERPTED = ("examples/fastapi_orders/scenario.py", "examples/django_postgres/scenario.py")
"""The programs of the tutorials that show only excerpts."""

_BLOCK = re.compile(r"^```python\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_FILE_NAME = re.compile(r"# (?:\w+/)*(\w+)\.py\b")
_IMPORT = re.compile(r"^(import|from) ", re.MULTILINE)

_UNANNOTATED = (
    "\n# mypy: allow-untyped-defs, allow-incomplete-defs, allow-untyped-calls, allow-untyped-decorators\n"
    "# mypy: allow-any-generics, allow-subclassing-any, no-warn-return-any\n"
)
"""Relaxes the strict settings to `--check-untyped-defs` in one file.  Other flags for the whole run would invalidate the cache."""


def extract_modules(page: str) -> dict[str, str]:
    """Return the programs of a page by module name, with the line numbers of the page.

    A block that begins with a file name is a module.  A block with an import continues the module before it.  Any other block is an excerpt.
    """
    modules: dict[str, str] = {}
    name = "program"
    for block in _BLOCK.finditer(page):
        if named := _FILE_NAME.match(block[1]):
            name = named[1]
        elif not _IMPORT.search(block[1]):
            continue
        earlier = modules.get(name, "")
        padding = page.count("\n", 0, block.start(1)) - earlier.count("\n")
        modules[name] = earlier + "\n" * padding + block[1]
    return modules


def qualify_imports(source: str, package: str, siblings: Collection[str]) -> str:
    """Make the imports of sibling modules name their package, because several pages have modules of the same name."""
    names = "|".join(siblings)
    source = re.sub(rf"^( *)from ({names}) import ", rf"\1from {package}.\2 import ", source, flags=re.MULTILINE)
    return re.sub(rf"^( *)import ({names})$", rf"\1from {package} import \2", source, flags=re.MULTILINE)


def write_package(path: Path, folder: Path) -> dict[str, Path]:
    """Write the programs of `path` as a package into the new `folder`.  Return the origin of each written file."""
    if path.suffix == ".md":
        modules = extract_modules(path.read_text(encoding="utf-8"))
        origins = dict.fromkeys(modules, path)
    else:
        origins = {file.stem: file for file in (sorted(path.glob("*.py")) if path.is_dir() else [path])}
        modules = {name: file.read_text(encoding="utf-8") for name, file in origins.items()}
    folder.mkdir()
    (folder / "__init__.py").touch()
    for name, source in modules.items():
        (folder / f"{name}.py").write_text(qualify_imports(source, folder.name, modules) + _UNANNOTATED, encoding="utf-8")
    return {str(folder / f"{name}.py"): origin for name, origin in origins.items()}


def list_default_paths() -> list[Path]:
    """Return the paths that CI checks."""
    tutorials = sorted(ROOT.glob("docs/tutorial/*.md"))
    return [ROOT / "README.md", *tutorials, *(ROOT / name for name in _EXCERPTED), ROOT / "tests/project/type_checks"]


def main() -> int:
    """Run mypy, print its errors with their places in the pages, and return its exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("paths", nargs="*", type=Path, metavar="PATH")
    parser.add_argument("--cache-dir", type=Path, metavar="FOLDER", help="the cache of an earlier run of mypy")
    arguments = parser.parse_args()
    paths = arguments.paths or list_default_paths()
    for path in paths:
        if not path.exists():
            parser.error(f"{path} does not exist")
    options = [f"--cache-dir={arguments.cache_dir.resolve()}"] if arguments.cache_dir else []
    origins: dict[str, Path] = {}
    with TemporaryDirectory() as scratch:
        for number, path in enumerate(paths):
            origins |= write_package(path, Path(scratch, f"programs_{number}"))
        if not origins:
            parser.error("these paths have no program: a block of a page must begin with a file name, or have an import")
        command = [sys.executable, "-m", "mypy", "--show-absolute-path", *options, *origins]
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    for line in done.stdout.splitlines():
        file, colon, rest = line.partition(":")
        print(f"{os.path.relpath(origins[file])}{colon}{rest}" if file in origins else line)
    return done.returncode


if __name__ == "__main__":
    sys.exit(main())
