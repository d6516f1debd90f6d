"""A price service that keeps its dead connection after PostgreSQL restarts."""

import threading
from functools import partial

import psycopg
from flask import Flask, jsonify, request

from killpoint import Scenario, faults, operation, servers, unique
from killpoint.properties import Linearizable, Register

DATABASE = servers.postgres("CREATE TABLE price AS SELECT NULL::bigint AS cents")


def serve(host, *, reconnect):
    app = Flask(__name__)
    lock = threading.Lock()
    db = None

    def query(sql, *parameters):
        nonlocal db
        with lock:
            if db is None or (reconnect and db.closed):
                db = psycopg.connect(host="db", autocommit=True, connect_timeout=2)
            return db.execute(sql, parameters).fetchone()[0]

    @app.put("/price")
    def set_price():
        return jsonify(query("UPDATE price SET cents = %s RETURNING cents", request.json))

    @app.get("/price")
    def get_price():
        return jsonify(query("SELECT cents FROM price"))

    app.run(host="0.0.0.0", port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, reconnect=False), "db": DATABASE}
    tolerates = 1
    faults = faults.kills()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.http.put("http://web:8000/price", json=value)

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/price")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, reconnect=True), "db": DATABASE}
