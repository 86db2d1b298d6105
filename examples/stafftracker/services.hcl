# StaffTracker: who works where. README.md draws how the services depend on each other.

expose = "cluster"

variable "version" {
  description = "what the pages say at their end"
  default     = "1"
}

# Data services: one SQLite database each, in $STATE_DIRECTORY. -gcflags compiles SQLite without optimising it, which takes a
# third of the time.

service "rooms" {
  description = "Stores the rooms."
  group       = "Data"

  type    = "process"
  package = "./src"

  build {
    command = ["go", "build", "-gcflags=github.com/ncruces/...=-N -l", "-o", "${out}/bin/", "./rooms"]
    network = true # for SQLite, the first time
  }
  port "http" {}
  run {
    command = ["bin/rooms"]
    env     = { HOST = self.host, PORT = self.port.http }
  }
  health {
    http = "/healthz"
  }
}

service "staff" {
  description = "Stores the members of staff."
  group       = "Data"

  type    = "process"
  package = "./src"

  build {
    command = ["go", "build", "-gcflags=github.com/ncruces/...=-N -l", "-o", "${out}/bin/", "./staff"]
    network = true # for SQLite, the first time
  }
  port "http" {}
  run {
    command = ["bin/staff"]
    env     = { HOST = self.host, PORT = self.port.http }
  }
  health {
    http = "/healthz"
  }
}

service "zipcodes" {
  description = "Stores the zip codes."
  group       = "Data"

  type    = "process"
  package = "./src"

  build {
    command = ["go", "build", "-gcflags=github.com/ncruces/...=-N -l", "-o", "${out}/bin/", "./zipcodes"]
    network = true # for SQLite, the first time
  }
  port "http" {}
  run {
    command = ["bin/zipcodes"]
    env     = { HOST = self.host, PORT = self.port.http }
  }
  health {
    http = "/healthz"
  }
}

# What the rest of the system knows about rooms, people and zip codes.

service "roomservice" {
  description = "Answers questions about rooms."
  group       = "Services"

  type       = "process"
  package    = "./src"
  depends_on = ["rooms"]

  build {
    command = ["go", "build", "-o", "${out}/bin/", "./roomservice"]
  }
  port "http" {}
  run {
    command = ["bin/roomservice"]
    env = {
      HOST      = self.host
      PORT      = self.port.http
      ROOMS_URL = "http://${dep.rooms.address.http}"
    }
  }
  health {
    http = "/healthz"
  }
}

service "staffservice" {
  description = "Answers questions about people."
  group       = "Services"

  type       = "process"
  package    = "./src"
  depends_on = ["staff"]

  build {
    command = ["go", "build", "-o", "${out}/bin/", "./staffservice"]
  }
  port "http" {}
  run {
    command = ["bin/staffservice"]
    env = {
      HOST      = self.host
      PORT      = self.port.http
      STAFF_URL = "http://${dep.staff.address.http}"
    }
  }
  health {
    http = "/healthz"
  }
}

service "zipcodeservice" {
  description = "Answers questions about zip codes."
  group       = "Services"

  type       = "process"
  package    = "./src"
  depends_on = ["zipcodes"]

  build {
    command = ["go", "build", "-o", "${out}/bin/", "./zipcodeservice"]
  }
  port "http" {}
  run {
    command = ["bin/zipcodeservice"]
    env = {
      HOST         = self.host
      PORT         = self.port.http
      ZIPCODES_URL = "http://${dep.zipcodes.address.http}"
    }
  }
  health {
    http = "/healthz"
  }
}

# The pages. With --var version=2 you see an upgrade: only this service is replaced.

service "stafftracker" {
  description = "The pages that show who works where."
  group       = "Web"

  type       = "process"
  package    = "./src"
  depends_on = ["staffservice", "roomservice", "zipcodeservice"]

  build {
    command = ["go", "build", "-o", "${out}/bin/", "./stafftracker"]
  }
  port "http" {}
  run {
    command = ["bin/stafftracker"]
    env = {
      HOST               = self.host
      PORT               = self.port.http
      VERSION            = var.version
      STAFFSERVICE_URL   = "http://${dep.staffservice.address.http}"
      ROOMSERVICE_URL    = "http://${dep.roomservice.address.http}"
      ZIPCODESERVICE_URL = "http://${dep.zipcodeservice.address.http}"
    }
  }
  health {
    http = "/healthz"
  }
}

# The address for visitors: one port number, answered on every node.

service "proxy" {
  description = "The address for visitors."
  group       = "Web"

  type       = "process"
  package    = "./src"
  depends_on = ["stafftracker"]

  build {
    command = ["go", "build", "-o", "${out}/bin/", "./proxy"]
  }
  port "http" {
    expose = "public"
    assign = "shared"
  }
  run {
    command = ["bin/proxy"]
    env = {
      HOST             = self.host
      PORT             = self.port.http
      STAFFTRACKER_URL = "http://${dep.stafftracker.address.http}"
    }
  }
  health {
    http = "/healthz"
  }
}
