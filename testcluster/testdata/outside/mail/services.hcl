# A worker that leaks 40 MiB a second, up to 2 GiB. Like most, it has no limit.

system = "mail"

service "worker" {
  type = "process"
  run { command = ["/usr/bin/python3", "-c", "import time; time.sleep(5); kept = [time.sleep(0.1) or b'x' * 2**22 for _ in range(512)]"] }
}

distribution { pin = { worker = ["n1"] } }
