"""One connection to the database for each thread: a login costs far more than a query."""
import os
import threading

import psycopg2

thread = threading.local()


def query(statement, *values, tries=3):
    """Runs a statement that is safe to repeat. The connection breaks when the database restarts or moves."""
    connection = getattr(thread, "connection", None)
    try:
        if not connection or connection.closed:
            connection = thread.connection = psycopg2.connect(os.environ["DATABASE"])
            connection.autocommit = True
        with connection.cursor() as rows:
            rows.execute(statement, values)
            return rows.fetchall()
    except psycopg2.Error:
        if tries == 1 or connection and not connection.closed:
            raise
        return query(statement, *values, tries=tries - 1)
