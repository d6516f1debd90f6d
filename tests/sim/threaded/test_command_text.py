"""The text of `python -c` is the user's code."""

import subprocess
import sys

import pytest

PROGRAM = """
import dataclasses, inspect

def deposit():
    pass

@dataclasses.dataclass
class Account:
    balance: int

from killpoint.sim.threaded.code_files import classify

print([classify(each.__code__.co_filename).is_own for each in (deposit, Account.__init__)], inspect.getsource(deposit).split()[1])
"""


@pytest.mark.slow
def test_its_functions_are_preempted_but_not_generated_ones():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert done.stdout == "[True, False] deposit():\n"
