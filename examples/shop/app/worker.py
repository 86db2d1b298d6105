"""Sends what was ordered, one order after the other."""
import os
import signal
import sys

import redis

from database import query

queue = redis.Redis.from_url(os.environ["QUEUE"])
signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # an order that is under way stays in "sending"


def send(number):
    query("UPDATE purchase SET sent = now() WHERE id = %s AND sent IS NULL RETURNING id", number)
    print(f"order {number} is sent", flush=True)


for left in queue.lrange("sending", 0, -1):  # from before a crash
    send(int(left))
    queue.lrem("sending", 0, left)
while True:
    if number := queue.blmove("orders", "sending", timeout=5, src="RIGHT", dest="LEFT"):
        send(int(number))
        queue.lrem("sending", 0, number)
