"""Add the option `--passed-in`, with which CI leaves out the tests that an earlier command has run."""

from xml.etree import ElementTree as ET


def pytest_addoption(parser):
    parser.addoption("--passed-in", action="append", default=[], metavar="FILE", help="deselect the tests that passed in a JUnit file")


def pytest_collection_modifyitems(config, items):
    passed = set()
    for path in config.getoption("passed_in"):
        for case in ET.parse(path).iter("testcase"):
            if not any(child.tag in ("skipped", "failure", "error") for child in case):
                passed.add(f"{case.get('classname')}.{case.get('name')}")
    config.hook.pytest_deselected(items=[item for item in items if _name_as_junit(item) in passed])
    items[:] = [item for item in items if _name_as_junit(item) not in passed]


def _name_as_junit(item):
    path, bracket, parameters = item.nodeid.partition("[")
    return path.replace(".py::", ".").replace("::", ".").replace("/", ".") + bracket + parameters
