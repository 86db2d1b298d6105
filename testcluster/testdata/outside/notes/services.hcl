# A Django application with PostgreSQL. Like most first models, it has no health block.

system = "notes"
expose = "cluster"

ingress "notes.example.org" { service = "web" }

service "web" {
  type       = "process"
  package    = "./app"
  requires   = ["gunicorn"]
  depends_on = ["db"]
  instances  = 2
  port "http" {}
  run {
    command = ["gunicorn", "--preload", "--threads", "8", "--bind", hostport(self.host, self.port.http), "notes.wsgi"]
    env     = { DATABASE_URL = dep.db.url, API_TOKEN = secret.token }
  }
}

service "migrate" {
  type       = "job"
  package    = "./app"
  depends_on = ["db"]
  before     = ["web"]
  run {
    command = ["/usr/bin/python3", "-m", "django", "migrate", "--settings", "notes.settings"]
    env     = { DATABASE_URL = dep.db.url }
  }
}

service "db" { type = "postgresql-database" }

service "postgres" {
  type     = "postgresql"
  replicas = 1
}
