"""Answers /rows?N with N rows of 1 KiB each, which it gets from PostgreSQL."""
import threading

import psycopg2

thread = threading.local()


def app(request, start_response):
    if not hasattr(thread, "db"):
        thread.db = psycopg2.connect("postgres://postgres:benchmark@db/postgres")
        thread.db.autocommit = True
    with thread.db.cursor() as rows:
        rows.execute("SELECT repeat('x', 1024) FROM generate_series(1, %s)", [int(request["QUERY_STRING"] or 1)])
        body = "".join(text for (text,) in rows).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
