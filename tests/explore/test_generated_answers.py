"""`lines`, `writes` and `errors` agree with plain tracing of generated programs."""

import os
import sys
import time
from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from killpoint import Scenario, Schedule
from killpoint.explore.explain.questions.errors import answer_errors
from killpoint.explore.explain.questions.lines import answer_lines
from killpoint.explore.explain.questions.question import Question
from killpoint.explore.explain.questions.writes import answer_writes

HEAD = """\
import heapq, queue
class Peer:
    def __init__(self):
        self.match, self.log = 0, []
    def bump(self):
        self.match += 1
class Node:
    def __init__(self):
        self.peers = {"a": Peer(), "b": Peer()}
    def find(self, name):
        return self.peers[name]
def push(items):
    heapq.heappush(items, 1)
def work(node, time):
    held = Peer()
"""
STATEMENTS = [
    "time.sleep(1)",
    "time.sleep(2)",
    "held = node.find('a')",
    "held.bump()",
    "push(held.log)",
    "setattr(held, 'match', held.match + 1)",
    "node.find('b').match += 1",
    "node.find('b').log.append(2)",
    "node.peers['a'] = Peer()",
    "items = held.log\nitems += [3]",
    "for peer in node.peers.values():\n    peer.match += 1",
    "[each.log.append(4) for each in [node.peers['b']]]",
]
RAISING = ["int('x')", "{}[1]", "queue.Queue().get_nowait()", "queue.Queue().get(timeout=0.0001)"]


def generate_block(random, depth):
    lines = []
    for _ in range(random.randint(2, 3 + 2 * depth)):
        shape = random.choice(["plain", "plain", "if", "for", "try"]) if depth else "plain"
        if shape == "plain":
            lines += random.choice(STATEMENTS).splitlines()
        elif shape == "if":
            lines += ["if held.match % 2:", *generate_block(random, depth - 1), "else:", *generate_block(random, 0)]
        elif shape == "for":
            lines += ["for turn in range(2):", *generate_block(random, depth - 1)]
        else:
            lines += ["try:", f"    {random.choice(RAISING)}", "    held.bump()", "except Exception:", *generate_block(random, depth - 1)]
    return [f"    {line}" for line in lines]


def trace_plainly(program, file):
    """Return the periods of the lines of `work`, the line of each change of `peers`, and the exceptions."""
    node = program["Node"]()
    seen = SimpleNamespace(now=0, line=0, periods=[], writes=[], errors=Counter())

    def copy():
        return [(id(peer), peer.match, *peer.log) for peer in node.peers.values()]

    def sleep(seconds):
        seen.periods.append((seen.line, seen.now, seen.now + seconds))
        seen.now += seconds

    def trace(frame, event, argument):
        if frame.f_code.co_filename != file:
            return None
        if copy() != seen.state:
            seen.state = copy()
            seen.writes.append(seen.line)
        seen.line = frame.f_back.f_lineno if event == "return" else frame.f_lineno
        if event == "line" and frame.f_code.co_name == "work":
            seen.periods.append((seen.line, seen.now, seen.now))
        elif event == "exception":
            seen.errors[argument[0].__name__, seen.line] += 1
        return trace

    seen.state, previous = copy(), sys.gettrace()
    sys.settrace(trace)
    try:
        program["work"](node, SimpleNamespace(sleep=sleep))
    finally:
        sys.settrace(previous)
    return seen


@pytest.mark.parametrize("seed", range(100 if os.environ.get("MORE_CASES") else 12))
def test_answers_agree_with_plain_tracing(seed, tmp_path):
    random, file = Random(seed), tmp_path / "generated.py"
    source = [*HEAD.splitlines(), *generate_block(random, 2), "    time.sleep(1)", *generate_block(random, 1)]
    file.write_text("\n".join(source))
    program = {"__name__": "generated"}
    exec(compile(file.read_text(), file, "exec"), program)
    seen = trace_plainly(program, str(file))

    def serve(_host):
        program["work"](program["Node"](), time)
        time.sleep(999)

    class Generated(Scenario):
        hosts = {"db": serve}  # noqa: RUF012
        run_for = seen.now + 1.0

    def ask(answer, *question, **options):
        return answer(Question(*question, limit=0, **options), Schedule("Generated", 0), Generated).rows

    since = random.randrange(seen.now) + 0.5
    until = since + random.choice([0.1, 2, 999])
    ran = {line for line, _, _ in seen.periods}
    _, *rows = ask(answer_lines, "lines", ("work",), since=since, until=until)
    counts = {row.line: row.count for row in rows if row.line and row.text.strip() != "else:"}
    assert {line for line in counts if counts[line]} == {line for line, start, end in seen.periods if start <= until and end >= since}
    assert not ran & {line for line in counts if not counts[line]}

    _, *rows = ask(answer_writes, "writes", ("peers",))
    assert [row.stack[0].line for row in rows] == seen.writes

    assert {(row.kind, row.origin.line): row.count for row in ask(answer_errors, "errors", since=0)} == seen.errors
    unusual = {line for kind, line in seen.errors if kind == "ValueError" or "timeout" in source[line - 1]}
    assert {row.origin.line for row in ask(answer_errors, "errors")} == unusual
