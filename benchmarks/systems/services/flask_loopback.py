"""A visit counter that no other host can reach, because Flask listens on loopback by default."""

from functools import partial

from flask import Flask, jsonify, request

from killpoint import Scenario, faults, operation
from killpoint.properties import Counter, Linearizable


def serve(host, *, public):
    app = Flask(__name__)
    visits = []

    @app.post("/visits")
    def record():
        visits.append(request.remote_addr)
        return "", 204

    @app.get("/visits")
    def count():
        return jsonify(len(visits))

    app.run(host="0.0.0.0" if public else None, port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, public=False)}
    tolerates = 1
    faults = faults.pauses()
    properties = [Linearizable(Counter())]

    @operation()
    async def inc(self, client):
        await client.http.post("http://web:8000/visits")

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/visits")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, public=True)}
