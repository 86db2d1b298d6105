package hostaddr

import "net"

// IsLoopback reports whether host is "localhost" or a loopback IP address. It does no DNS lookup.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }
