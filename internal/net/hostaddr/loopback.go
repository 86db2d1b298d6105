package hostaddr

import "net"

// IsLoopback reports whether a host is this machine, whatever DNS says.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
