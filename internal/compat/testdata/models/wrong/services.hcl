service "app" { type = "unheard-of" }
