service "tcp" {
  type = "process"
  port "http" {}
  run { command = ["web"] }
  health {
    tcp  = true
    host = "shop.example.org"
  }
}

service "url" {
  type = "process"
  port "http" {}
  run { command = ["web"] }
  health {
    http = "/"
    host = "https://shop.example.org/"
  }
}

service "twice" {
  type = "process"
  port "http" {}
  run { command = ["web"] }
  health {
    http    = "/"
    host    = "shop.example.org"
    headers = { host = "shop.example.org", "X Token" = "a" }
  }
}
