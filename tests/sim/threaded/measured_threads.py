"""Run generated programs with threads under coverage.py, and print the differences from the lines and runs that really happened.

Usage: measured_threads.py FOLDER CORE PROGRAMS
"""

import importlib
import json
import sys
from contextlib import closing
from pathlib import Path
from random import Random

import coverage

from killpoint import Scenario
from killpoint.sim.schedule import Noise
from killpoint.sim.session import Session

MODULES, FUNCTIONS, RUNS = 3, 4, 3
HEADER = "import asyncio, sys, threading, time\nfrom concurrent.futures import ThreadPoolExecutor\nfrom marks import *\n"
MARKS = """
import importlib, sys, threading
from concurrent.futures import ThreadPoolExecutor
ran, all_ran, unwound, order, lock = set(), set(), set(), [], threading.RLock()
def find(module, name): return getattr(sys.modules[module], name)
def spawn(function, daemon):
    thread = threading.Thread(target=function, daemon=daemon)
    thread.start()
    return thread
def fail(): raise KeyError
def items(function):
    yield function()
    yield
"""
"""The helpers are not measured, and must be preempted all the same."""


def write_statement(random, name, level):
    """Return lines in which `@` stands for an expression that notes its line."""
    action = random.choice(["time.sleep(0.01)", "time.sleep(0)", "order.append(threading.current_thread().name)"])
    if level + 1 < FUNCTIONS and random.random() < 0.7:
        callee = f"find('{name}_{random.randrange(MODULES)}', 'f{random.randrange(level + 1, FUNCTIONS)}')"
        forms = ["{}()", "{}()", "spawn({}, False).join(0.015)", "spawn({}, True)", "list(items({}))", "asyncio.run(later({}))"]
        action = random.choice([*forms, "ThreadPoolExecutor(1).submit({}).result(1)"]).format(callee)
    line = f"@ or {action}"
    return random.choice(
        [
            [line],
            [line],
            ["if @ or len(order) % 2:", f"    {line}"],
            ["if @:", f"    {line}"],
            ["for _ in @ or range(2):", f"    {line}"],
            ["with @ or lock:", "    @ or time.sleep(0.001)"],
            ["try: @ or fail()", "except @ or KeyError:", f"    {line}"],
        ]
    )


def write_program(folder, name, random):
    for module in range(MODULES):
        lines = HEADER.splitlines() + [""] * random.randrange(5)
        lines += ["async def later(function):", "    @ or await asyncio.sleep(0.002)", "    @ or await asyncio.to_thread(function)"]
        for level in range(FUNCTIONS):
            lines.append(f"def f{level}():")
            for _ in range(3):
                lines += [f"    {line}" for line in write_statement(random, name, level)]
        numbered = [line.replace("@", f"ran.add(('{name}_{module}', {number}))") for number, line in enumerate(lines, 1)]
        (folder / f"{name}_{module}.py").write_text("\n".join(numbered))
    importlib.invalidate_caches()
    return [importlib.import_module(f"{name}_{module}") for module in range(MODULES)]


def run(modules, marks):
    """Return the digest and the order of the threads in each run.  Each ends while some threads wait or are preempted."""

    def main(host):
        for module in modules:
            marks.spawn(module.f0, False)

    scenario = type("Generated", (Scenario,), {"hosts": {"a": main}})
    results = []
    for seed in range(RUNS):
        marks.order.clear()
        with closing(Session(scenario, seed=seed, noise=Noise(tasks=0.3), judge=False, keep_noise=True)) as session:
            session.advance_to(0.02 * 4**seed)
            results.append((list(marks.order), list(map(repr, session.world.noise.kept))))
            engine = session.world.machines["a"].engine
            frames = (frame for thread in (engine.threads if engine else ()) for frame in thread.frames())
            marks.unwound.update((frame.f_globals["__name__"], frame.f_lineno) for frame in frames)
        marks.all_ran.update(marks.ran)  # the next run undoes the marks
    return results


def compare(folder, core, count):
    sys.path.insert(0, str(folder))
    (folder / "marks.py").write_text(MARKS)
    marks = importlib.import_module("marks")
    result = {"missed": [], "invented": [], "changed": [], "lines": 0}
    for number in range(count):
        modules = write_program(folder, f"program{number}", Random(number))
        plain = run(modules, marks)
        marks.ran.clear()
        marks.all_ran.clear()
        branch = number % 2 == 1 and core != "sysmon"
        measurement = coverage.Coverage(data_file=None, config_file=False, include=[f"{folder}/program*"], branch=branch)
        measurement.set_option("run:core", core)
        with measurement.collect():
            measured = run(modules, marks)
        assert dict(measurement.sys_info())["core"].lower().startswith(core)
        data = measurement.get_data()
        reported = {(Path(file).stem, line) for file in data.measured_files() for line in data.lines(file)}
        headers = {(module.__name__, line) for module in modules for line in list_headers(module)}
        result["missed"] += sorted(marks.all_ran - reported)
        exits = marks.unwound if branch else set()  # coverage counts the line at which a frame ends, even if it has not begun
        result["invented"] += sorted(reported - marks.all_ran - headers - exits)
        result["changed"] += [number] * (plain != measured)
        result["lines"] += len(marks.all_ran)
    return result


def list_headers(module):
    """Return the lines with `def`, which branch coverage can report when a function starts or is closed."""
    lines = Path(module.__file__).read_text().splitlines()
    return [number for number, line in enumerate(lines, 1) if "def " in line]


if __name__ == "__main__":
    print(json.dumps(compare(Path(sys.argv[1]), sys.argv[2], int(sys.argv[3]))))
