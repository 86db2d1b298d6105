# Settings of this machine's Isonomia agent; all are optional. See isonomia-agent(1).
# After a change: systemctl restart isonomia. Services keep running.

# name       = "n1"             # default: the host name; fixed once the node has joined
# bind       = "0.0.0.0:7878"   # UDP
# advertise  = "10.0.0.1:7878"  # where other nodes reach this one
# attributes = { zone = "a" }   # facts for placement
# https      = ":7443"          # dashboard, API and metrics; default: off
# allow_root = false            # whether services may run as root here
# log_format = "text"           # or "json"

# What containers may ask for on this machine. allow_root implies none of these:
# allow_devices      = ["/dev/dri"]
# allow_host_network = true
# allow_privileged   = true

# Containers cannot reach this machine's own servers while a firewall is active. To decide it yourself, write true or false:
# close_node_ports = true
