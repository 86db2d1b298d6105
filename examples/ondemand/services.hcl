# Nothing of these services runs while nobody needs them.

expose = "cluster"

service "today" {
  description = "Tells the date to whoever connects."

  type = "process"
  port "main" {
    expose = "public"
    assign = "shared"
    accept = "nowait" # a process for each connection, as with inetd
  }
  run {
    command = ["sh", "-c", "echo it is $(date) on $ISONOMIA_NODE, $REMOTE_ADDR"]
  }
}

service "tidy" {
  description = "Counts the old files in /tmp each night."

  type = "process"
  run {
    command = ["sh", "-c", "find /tmp -maxdepth 1 -mtime +30 | wc -l"]
  }
  on_demand {
    schedule = "30 3 * * *" # UTC
  }
}
