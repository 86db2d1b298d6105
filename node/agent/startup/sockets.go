// Package startup observes a program that is starting: which ports it listens on, and whether it makes progress on its data files. Package
// model/health draws the conclusions.
package startup

import (
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/health"
)

// socketsOfProcessNetwork yields the "tcp" or "udp" sockets in the network of a process, each with the port of its peer, or 0.
func socketsOfProcessNetwork(pid int, protocol string) iter.Seq2[activate.Socket, int] {
	return func(yield func(activate.Socket, int) bool) {
		for _, table := range []string{protocol, protocol + "6"} {
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table)) // a process that has ended has no sockets
			for line := range strings.Lines(string(text)) {
				s, ok := activate.ParseSocket(line)
				if !ok {
					continue
				}
				_, digits, _ := strings.Cut(strings.Fields(line)[2], ":")
				if peer, err := strconv.ParseUint(digits, 16, 16); err == nil && !yield(s, int(peer)) {
					return
				}
			}
		}
	}
}

// Listeners returns the ports that are bound in the network namespace of a process.
func Listeners(pid int) (ports health.Ports) {
	for _, protocol := range []string{"tcp", "udp"} {
		for s, peer := range socketsOfProcessNetwork(pid, protocol) {
			list := &ports.Open
			if s.Local.Addr().IsLoopback() {
				list = &ports.Loopback
			}
			port := health.Port{Number: int(s.Local.Port()), UDP: protocol == "udp"}
			if peer == 0 && !slices.Contains(*list, port) {
				*list = append(*list, port)
			}
		}
	}
	slices.SortStableFunc(ports.Open, func(a, b health.Port) int { return a.Number - b.Number })
	return ports
}

// PeerPorts returns the remote ports of the TCP connections in a process's network namespace, including connections that were just closed.
func PeerPorts(pid int) (ports []int) {
	for _, peer := range socketsOfProcessNetwork(pid, "tcp") {
		if peer != 0 {
			ports = append(ports, peer)
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
