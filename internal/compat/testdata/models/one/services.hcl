service "notes" {
  type    = "sqlite-database"
  package = "./schema"
}

service "app" {
  type = "process"
  run {
    command = ["/bin/sh", "-c", "echo one; exec sleep 100000"]
  }
}
