"""Warn about the retried, the skipped and the too costly tests of a CI run that passed.  The arguments are its JUnit files.

A skip counts only if the test ran in no environment, so a test for another version of Python causes no warning.
"""

import sys
from collections import defaultdict
from collections.abc import Iterator
from xml.etree import ElementTree as ET


def list_warnings(paths: list[str]) -> Iterator[str]:
    """Yield a warning for each retried or costly test, and one for each reason to skip."""
    ran, failed, reasons, costs = set(), set(), {}, {}
    for path in paths:
        for case in ET.parse(path).iter("testcase"):
            module = case.attrib["classname"]  # empty if a whole module was skipped, which is then the name
            name = f"{module}::{case.attrib['name']}".removeprefix("::")
            for cost in case.iterfind("properties/property[@name='too_costly']"):
                costs[name] = cost.attrib["value"]
            skip = case.find("skipped")
            if any(child.tag in ("failure", "error") for child in case):
                failed.add(name)
            elif skip is None or skip.get("type") == "pytest.xfail":
                ran.update((name, module))
            elif "needs the extra" not in skip.text:  # the main environment has all extras, and fails without one
                reasons[name] = skip.attrib["message"] if module else skip.text
    for name in sorted(failed):
        yield f"{name} failed at first, and was retried"
    for name, seconds in sorted(costs.items()):
        yield f"{name} took {seconds} CPU s: make it cheaper, or list it with tests/tiers.py"
    skipped = defaultdict(list)
    for name in sorted(reasons.keys() - ran):
        skipped[reasons[name]].append(name)
    for reason, names in skipped.items():
        others = f" and {len(names) - 1} more" if len(names) > 1 else ""
        yield f"skipped {names[0]}{others}: {reason}"


if __name__ == "__main__":
    for warning in list_warnings(sys.argv[1:]):
        print(f"WARNING: {warning}")
