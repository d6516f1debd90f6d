"""A reply without a length is unknown if the server's process ends before its connection."""

import pytest

from killpoint import Call, Inject, Scenario, Schedule, app, faults, operation
from killpoint.sim.session import run

SERVER = """
import os, time
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        if self.path == "/exit":
            os._exit(1)
        time.sleep(0.2)
        self.wfile.write(b"whole")

HTTPServer(("", 8000), Handler).serve_forever()
"""


@pytest.mark.smoke("True")
@pytest.mark.slow
@pytest.mark.usefixtures("preloaded_library")
@pytest.mark.parametrize("process", [True, False])
def test_an_exit_and_a_kill_both_cut_a_reply(tmp_path, process):
    (tmp_path / "server.py").write_text(SERVER)

    class Site(Scenario):
        hosts = {"web": app(tmp_path / "server.py", process=process, restart="on-failure")}  # noqa: RUF012
        check_hangs = False

        @operation(path=["", "exit"])
        def read(self, client, path):
            return client.http.get(f"http://web:8000/{path}").text

    calls = [Call(float(at), "c1", "read", {"path": path}) for at, path in enumerate(["exit", "", ""], 1)]
    record = run(Schedule("Site", 0, (*calls, Inject(3.1, faults.Kill("web", duration=0.1))), budget="unlimited"), Site)
    assert [each.result if each.ok else str(each.outcome) for each in record.history.operations] == ["info", "whole", "info"]
