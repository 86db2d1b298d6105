"""The shop's pages: what there is, and a button to order it."""
import functools
import os
import time

import redis
from flask import Flask, redirect, url_for

from database import query

app = Flask(__name__)
queue = redis.Redis.from_url(os.environ["QUEUE"], retry_on_error=[redis.ConnectionError])

PAGE = app.jinja_env.from_string("""<!doctype html>
<meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>{{ name }}</title>
<style>body { font: 1rem/1.5 system-ui; max-width: 40rem; margin: 2rem auto; padding: 0 1rem }
td { padding: .25rem 1rem .25rem 0 }</style>
<h1>{{ name }}</h1>
<table>
{% for id, product, price, sent in products %}
<tr><td>{{ product }}<td>{{ price }} €<td><form method="post" action="/order/{{ id }}"><button>Order</button></form><td>{{ sent }} sent
{% endfor %}
</table>
""")


@app.get("/")
def products():
    return page(second=int(time.monotonic()))


@functools.lru_cache(maxsize=1)
def page(second):
    """Is kept for a second, because counting takes longer with every order."""
    rows = query("""SELECT p.id, p.name, p.price, count(o.sent) FROM product p LEFT JOIN purchase o ON o.product = p.id
                    GROUP BY p.id ORDER BY p.id""")
    return PAGE.render(name=os.environ["SHOP_NAME"], products=rows)


@app.post("/order/<int:product>")
def order(product):
    [(number,)] = query("SELECT nextval('purchase_id_seq')")
    query("INSERT INTO purchase (id, product) VALUES (%s, %s) ON CONFLICT DO NOTHING RETURNING id", number, product)
    queue.lpush("orders", number)
    return redirect(url_for("products"))


@app.get("/healthz")
def healthz():
    query("SELECT 1")
    return "ok\n"
