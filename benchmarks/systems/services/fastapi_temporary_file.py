"""A quota service that cannot save again once a crash has left its temporary file behind."""

import json
import os
from functools import partial
from pathlib import Path
from typing import Annotated

import uvicorn
from fastapi import Body, FastAPI

from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register


def sync_folder():
    folder = os.open(".", os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def serve(host, *, overwrite):
    app = FastAPI()
    path = Path("quota.json")
    temporary = Path("quota.tmp")
    sync_folder()  # The previous process may have died between its rename and its sync.

    @app.put("/quota")
    async def save(quota: Annotated[int, Body()]):
        if overwrite:
            temporary.unlink(missing_ok=True)
        with temporary.open("x") as file:
            json.dump(quota, file)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
        sync_folder()

    @app.get("/quota")
    async def load():
        return json.loads(path.read_text()) if path.exists() else None

    uvicorn.run(app, host="0.0.0.0", port=8000)


class Broken(Scenario):
    loop = "asyncio"
    hosts = {"web": partial(serve, overwrite=False)}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.http.put("http://web:8000/quota", json=value)

    @operation()
    async def read(self, client):
        return (await client.http.get("http://web:8000/quota")).json()


class Corrected(Broken):
    hosts = {"web": partial(serve, overwrite=True)}
