"""Prints the messages of the NATS subject `events`, one per line, after the line `subscribed`.

usage: nats_subscriber.py URL core|jetstream
"""

import asyncio
import sys

import nats


async def main(url: str, mode: str) -> None:
    client = await nats.connect(url)
    if mode == "jetstream":
        await client.jetstream().add_stream(name="events", subjects=["events"])
        messages = (await client.jetstream().subscribe("events", ordered_consumer=True)).messages
    else:
        messages = (await client.subscribe("events")).messages
    await client.flush()
    print("subscribed", flush=True)
    async for message in messages:
        print(message.data.decode(), flush=True)


asyncio.run(main(*sys.argv[1:]))
