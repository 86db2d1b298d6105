package logging

import (
	"net/url"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

// The agent sends the lines, and it reaches more than a service does: the closed ports of all systems, and every socket and file of its machine.
// This file says which of these a service may name without the node's permission.

var (
	publicSockets = []string{JournalSocket, SyslogSocket, "/run/systemd/journal/dev-log", "/run/systemd/journal/syslog"}
	syslogPorts   = []string{"514", "601", "6514"}
	// certificateDirs may hold the certificate of a receiver's authority. Nothing of that file leaves the node.
	certificateDirs = []string{"/etc", "/usr"}
)

// IsSyslogPort reports whether HOST:PORT has one of the ports that are assigned to syslog.
func IsSyslogPort(address string) bool {
	return slices.Contains(syslogPorts, (&url.URL{Host: address}).Port())
}

// IsPublicSocket reports whether a socket is one of a machine's own receivers.
func IsPublicSocket(name string) bool { return slices.Contains(publicSockets, name) }

// IsPublicAuthority reports whether every service may name a file as the certificate of an authority.
func IsPublicAuthority(name string) bool { return rights.IsWithin(name, certificateDirs...) }

// PrivatePaths returns the sockets and files of a node that the settings name, and that need its permission.
func (s Settings) PrivatePaths() (all []string) {
	if s.Transport == Unix && !IsPublicSocket(s.Address) {
		all = append(all, s.Address)
	}
	if s.CAFile != "" && !IsPublicAuthority(s.CAFile) {
		all = append(all, s.CAFile)
	}
	if s.KeyFile != "" {
		all = append(all, s.CertFile, s.KeyFile)
	}
	return all
}

// AllowsPath reports whether a node lets services name one of PrivatePaths.
func AllowsPath(allowed rights.Allowed, name string) bool {
	return allowed.Root || rights.IsWithin(name, slices.Concat(allowed.Paths, allowed.Owners)...)
}
