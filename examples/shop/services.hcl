# A shop: pages in Python, a PostgreSQL database, a queue, a worker, and a report every night.

system = "shop"
expose = "cluster"

variable "name" {
  description = "what the shop is called"
  default     = "Tea and more"
}

variable "host" {
  description = "the name under which visitors find it"
  default     = "shop.localhost"
}

# Every node answers for the host with HTTPS. All other ports are closed to strangers.
ingress "shop" {
  hosts   = [var.host]
  service = "web"
}

service "web" {
  description = "Shows the products and takes orders."
  group       = "Storefront"

  type       = "process"
  package    = "./app"
  requires   = ["gunicorn"]
  depends_on = ["db", "queue"]
  instances  = 2
  port "http" {}
  run {
    # With threads gunicorn keeps connections open, and a page does not wait for the commit of an order.
    command = ["gunicorn", "--threads", "8", "--bind", hostport(self.host, self.port.http), "shop:app"]
    env     = { DATABASE = dep.db.url, QUEUE = dep.queue.url, SHOP_NAME = var.name }
  }
  health {
    http = "/healthz"
  }
}

service "worker" {
  description = "Takes orders from the queue and marks them as sent."
  group       = "Back office"

  type       = "process"
  package    = "./app"
  depends_on = ["db", "queue"]
  run {
    command = ["python3", "worker.py"]
    env     = { DATABASE = dep.db.url, QUEUE = dep.queue.url }
  }
}

service "report" {
  description = "Sums up each night what was sent that day."
  group       = "Back office"

  type       = "process"
  package    = "./app"
  depends_on = ["db"]
  run {
    command = ["python3", "report.py"]
    env     = { DATABASE = dep.db.url }
  }
  on_demand {
    schedule = "0 3 * * *"
  }
}

# The data. They move with their server, and another node has a dump that is at most 15 minutes old.
service "db" {
  description = "Products and orders."
  group       = "Data"

  type    = "postgresql-database"
  package = "./db"
  state {
    copies = 2
    every  = "15m"
    # With a remote, isonomia drill db runs this on a restored copy. drill = "24h" would do that daily.
    verify = ["sh", "-c", "psql -Atc 'SELECT count(*) > 0 FROM product' | grep t"]
  }
}

service "queue" {
  description = "Orders that wait for the worker."
  group       = "Data"

  type = "redis"
  port "main" {}
}

# Another node has a synchronous replica, which takes over if this one dies.
service "postgres" {
  description = "The PostgreSQL server that holds db."
  group       = "Data"

  type     = "postgresql"
  replicas = 1
}
