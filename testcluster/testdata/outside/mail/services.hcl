# A worker that misbehaves once it is deployed. Like most, it has no limits.

system = "mail"

variable "node" {}
variable "work" {}

service "worker" {
  type = "process"
  run { command = ["/usr/bin/python3", "-c", "import time\ntime.sleep(5)\n${var.work}"] }
}

distribution { pin = { worker = [var.node] } }
