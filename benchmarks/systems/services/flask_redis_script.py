"""A usage meter that loads its Lua script once. After Redis restarts, only reads work."""

from functools import cache, partial

import redis
from flask import Flask, jsonify, request
from redis.backoff import NoBackoff
from redis.retry import Retry

from killpoint import Scenario, faults, operation, servers
from killpoint.properties import Counter, Linearizable

DATABASE = servers.redis(appendonly=True)
SCRIPT = "redis.call('SET', KEYS[2], ARGV[1]); return redis.call('INCR', KEYS[1])"


def serve(host, *, send_script):
    app = Flask(__name__)
    # A retry could count a call twice.
    db = redis.Redis(host="db", socket_timeout=1, socket_connect_timeout=1, retry=Retry(NoBackoff(), 0))
    load_script = cache(db.script_load)

    @app.post("/usage")
    def record():
        arguments = (2, "calls", "last_caller", request.remote_addr)
        if send_script:
            return jsonify(db.eval(SCRIPT, *arguments))
        return jsonify(db.evalsha(load_script(SCRIPT), *arguments))

    @app.get("/usage")
    def count():
        return jsonify(int(db.get("calls") or 0))

    @app.errorhandler(redis.RedisError)
    def report_outage(error):
        return "try again later", 503

    app.run(host="0.0.0.0", port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, send_script=False), "db": DATABASE}
    tolerates = 1
    faults = faults.kills() | faults.partitions()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/usage")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/usage")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, send_script=True), "db": DATABASE}
