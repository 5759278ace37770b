"""Runs a TR-069 device built on the CwmpClient package. Usage: device.py http://127.0.0.1:7547/ SERIAL."""

import asyncio
import sys

from CwmpClient.nodes import BaseNode
from CwmpClient.plugins import tr069


class App:
    root = BaseNode()


async def main(url: str, serial: str) -> None:
    app = App()
    await tr069.loader(app.root)
    app.root["Device"]["ManagementServer"]["URL"](url)
    app.root["Device"]["DeviceInfo"]["SerialNumber"](serial)
    await tr069.start(app)


asyncio.run(main(*sys.argv[1:]))
