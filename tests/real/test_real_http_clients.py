"""Clients with shared memory make overlapping HTTP requests in a real run."""

import subprocess
import sys

import pytest

from killpoint.sim import codec
from killpoint.sim.schedule import Call, Schedule

pytestmark = [pytest.mark.real_processes, pytest.mark.skipif(sys.platform != "linux", reason="hosts need their own loopback addresses")]

SOURCE = """
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from killpoint import Scenario, operation

def serve(host):
    both = threading.Barrier(2)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            both.wait()
            self.send_response(204)
            self.end_headers()

    ThreadingHTTPServer(("web", 8000), Handler).serve_forever()

class Site(Scenario, shared_memory=True):
    hosts = {"web": serve}
    loop = "asyncio"
    calm = 0.5

    @operation(timeout=10)
    async def meet(self, client):
        client.memory[client.name] = True
        await client.http.get("http://web:8000/")
        return "+".join(sorted(client.memory))
"""


@pytest.mark.slow
def test_two_requests_overlap_and_see_one_memory(tmp_path):
    (tmp_path / "meeting.py").write_text(SOURCE)
    codec.write(tmp_path / "meet.json", Schedule("meeting.py:Site", 0, (Call(1.0, "c1", "meet"), Call(1.0, "c2", "meet"))))
    command = [sys.executable, "-m", "killpoint", "run", "meet.json", "--real", "out"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert (tmp_path / "out/history.jsonl").read_text().count("c1+c2") == 2
