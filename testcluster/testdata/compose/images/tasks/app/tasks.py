"""A note is a row, and a file that the worker writes when the queue tells it to."""
import os
import sys
from contextlib import closing
from pathlib import Path

import psycopg2
import redis

queue = redis.from_url(os.environ["REDIS_URL"])


def sql(statement, *values):
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as db, db, db.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.description and cursor.fetchall()


def app(request, respond):
    verb, _, note = request["QUERY_STRING"].partition("=")
    body = os.environ["RELEASE"]
    if verb == "add":
        sql("INSERT INTO note VALUES (%s)", note)
        queue.lpush("notes", note)
    elif verb == "notes":
        files = [Path("/media", note) for note, in sql("SELECT * FROM note")]
        body = "".join(file.read_text() for file in files if file.exists())
    elif verb == "facts":
        body = repr([os.getuid(), sql("SELECT current_database(), inet_server_port()"), queue.config_get("appendonly"), queue.lindex("done", 0)])
    respond("200 OK", [])
    return [body.encode()]


if sys.argv[1:] == ["migrate"]:
    sql("CREATE TABLE IF NOT EXISTS note (name text)")
while sys.argv[1:] == ["work"]:  # it crashes without Redis, and relies on the restart policy
    name = queue.blmove("notes", "notes", 0, "RIGHT", "RIGHT").decode()
    Path("/media", name).write_text(name + "\n")
    queue.lmove("notes", "done", "RIGHT", "RIGHT")
