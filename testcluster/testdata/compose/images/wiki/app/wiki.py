"""A note is a row in SQLite."""
import os
import socket
import sqlite3
from pathlib import Path

db = sqlite3.connect("/data/wiki.db", isolation_level=None)
db.executescript("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS note (name)")


def app(request, respond):
    verb, _, note = request["QUERY_STRING"].partition("=")
    body = os.environ["RELEASE"]
    if verb == "add":
        db.execute("INSERT INTO note VALUES (?)", [note])
    elif verb == "notes":
        body = "".join(note + "\n" for note, in db.execute("SELECT * FROM note"))
    elif verb == "facts":
        files = ["/run/secrets/admin_password", "/data/welcome.txt"]
        body = repr([os.getuid(), socket.getfqdn(), [Path(file).read_text() for file in files]])
    respond("200 OK", [])
    return [body.encode()]
