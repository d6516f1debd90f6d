"""A process that gives up root can still use the host's files."""

import os

import pytest
from process_runs import play, printed

from killpoint.sim.processes.folders import acquire_folder

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")

SOURCE = """
import os
print(os.stat(".").st_uid, os.stat("/var/lib/shop").st_uid)
open("/var/lib/shop/of-root", "w").close()
for user in (65534, 65533):
    if os.fork() == 0:
        os.{}
        for path in (f"/var/lib/shop/{{user}}", f"{{user}}", "conf/given", "data/prepared"):
            open(path, "a").close()
        print(os.access("/var/lib/shop/of-root", os.W_OK, effective_ids=True), os.system("exit 0"))
        os._exit(0)
    os.wait()
"""


@pytest.mark.smoke("setuid(user)")
@pytest.mark.slow
@pytest.mark.parametrize("call", ["setuid(user)", "seteuid(user)", "setreuid(user, user)", "setresuid(user, user, user)"])
def test_each_user_can_write_the_initial_files_but_not_those_of_root(script, call):
    files = {"/var/lib/shop/": "", "conf/given": ""}
    program = script(SOURCE.format(call), files=files, prepare="mkdir data; touch data/prepared", preload=False)
    for _ in range(2):  # the second run reuses the folder
        assert printed(play({"a": program})) == ["0 0", "False 0", "False 0"]


def test_no_other_user_of_the_machine_can_reach_the_folder_of_an_app():
    folder = acquire_folder("app", for_server=False)
    status = folder.root.parent.stat()
    folder.release()
    assert (status.st_uid, status.st_mode & 0o077) == (0, 0)
