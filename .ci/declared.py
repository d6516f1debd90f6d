"""Print what pyproject.toml declares: `pythons` for the claimed versions, or `lowest EXTRA,...` for pip constraints at the lower bounds."""

import re
import sys
import tomllib
from pathlib import Path

project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text(encoding="utf-8"))["project"]

if sys.argv[1:] == ["pythons"]:
    print(*[each.rpartition(" ")[2] for each in project["classifiers"] if "Python :: 3." in each])
elif sys.argv[1:-1] == ["lowest"]:
    requirements = project["dependencies"]
    for extra in sys.argv[-1].split(","):
        requirements += project["optional-dependencies"][extra]
    for requirement in dict.fromkeys(requirements):
        bound = re.match(r"([\w.-]+)[>=]=([\d.]+)", requirement)
        if bound is None:
            sys.exit(f"{requirement!r} in pyproject.toml has no lower bound: add one")
        print(f"{bound[1]}=={bound[2]}")
else:
    sys.exit(__doc__)
