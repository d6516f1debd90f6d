"""Print pip constraints at the lower bounds in pyproject.toml: `lowest.py EXTRA,...`."""

import re
import sys
import tomllib
from pathlib import Path

project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text(encoding="utf-8"))["project"]
requirements = project["dependencies"]
for extra in sys.argv[1].split(","):
    requirements += project["optional-dependencies"][extra]
for requirement in dict.fromkeys(requirements):
    bound = re.match(r"([\w.-]+)[>=]=([\d.]+)", requirement)
    if bound is None:
        sys.exit(f"{requirement!r} in pyproject.toml has no lower bound: add one")
    print(f"{bound[1]}=={bound[2]}")
