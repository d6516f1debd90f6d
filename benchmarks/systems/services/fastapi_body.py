"""A thermostat that expects its target in the query and not the body, so every write gets 422."""

from functools import partial
from typing import Annotated

import uvicorn
from fastapi import Body, FastAPI, Query

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


def serve(host, *, from_body):
    app = FastAPI()
    app.state.target = None
    source = Body() if from_body else Query()

    @app.put("/target")
    async def set_target(target: Annotated[int, source]):
        app.state.target = target

    @app.get("/target")
    async def get_target():
        return app.state.target

    uvicorn.run(app, host="0.0.0.0", port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, from_body=False)}
    tolerates = 1
    faults = faults.pauses()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.http.put("http://web:8000/target", json=value)

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/target")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, from_body=True)}
