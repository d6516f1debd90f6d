"""A download counter that refuses to start after a kill, because its PID file is still there."""

import fcntl
import os
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path

from flask import Flask, jsonify

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable


def query(sql, *parameters):
    with closing(sqlite3.connect("downloads.db", isolation_level=None)) as db:
        db.execute("PRAGMA synchronous = EXTRA")
        return db.execute(sql, parameters).fetchone()


def serve(host, *, use_flock):
    app = Flask(__name__)

    @app.post("/downloads")
    def record():
        query("INSERT INTO downloads DEFAULT VALUES")
        return "", 204

    @app.get("/downloads")
    def count():
        return jsonify(query("SELECT count(*) FROM downloads")[0])

    pid_file = Path("web.pid")
    if not use_flock and pid_file.exists():
        print("already running")
        return
    with pid_file.open("w") as file:
        if use_flock:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        print(os.getpid(), file=file, flush=True)
        query("CREATE TABLE IF NOT EXISTS downloads (id INTEGER PRIMARY KEY)")
        app.run(host="0.0.0.0", port=8000)
        pid_file.unlink()


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, use_flock=False)}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/downloads")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/downloads")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, use_flock=True)}
