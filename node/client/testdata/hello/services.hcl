variable "greeting" {
  default = "hello"
}

service "greeter" {
  type    = "process"
  package = "./greeter"
  run {
    command = ["./greet", var.greeting]
  }
}
