package https

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Settings are the operator's options for the HTTPS listener.
type Settings struct {
	Listen   string   // [HOST]:PORT; empty disables the listener
	Names    []string // extra host names and IP addresses for the certificate
	CertFile string   // PEM file with the certificate chain; if empty, the cluster signs a certificate
	KeyFile  string
}

const (
	maxExtraCertificateNames = 50
	maxCertificateNames      = 2 * maxExtraCertificateNames
	maxNameLength            = 253
)

var dnsNamePattern = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

func isInvalidCertificateName(name string) bool {
	return net.ParseIP(name) == nil && (len(name) > maxNameLength || !dnsNamePattern.MatchString(name))
}

// Check rejects settings that can never work. It opens neither the port nor the files, because their errors may be temporary.
func (s Settings) Check() error {
	_, port, _ := net.SplitHostPort(s.Listen)
	number, err := strconv.ParseUint(port, 10, 16)
	switch invalid := slices.IndexFunc(s.Names, isInvalidCertificateName); {
	case s.Listen == "" && (len(s.Names) > 0 || s.CertFile != "" || s.KeyFile != ""):
		return errors.New("--https-name, --https-cert and --https-key need --https")
	case s.Listen != "" && (err != nil || number == 0):
		return fmt.Errorf("address %q is not [HOST]:PORT, such as :7443 (--https)", s.Listen)
	case (s.CertFile == "") != (s.KeyFile == ""):
		return errors.New("--https-cert and --https-key must be given together")
	case invalid >= 0:
		return fmt.Errorf("%q is not a host name or an IP address (--https-name)", s.Names[invalid])
	case len(s.Names) > maxExtraCertificateNames:
		return fmt.Errorf("a node can have at most %d additional host names (--https-name)", maxExtraCertificateNames)
	}
	return nil
}

// Address returns the HOST:PORT at which other machines reach the listener, given the node's own host.
func (s Settings) Address(nodeHost string) string {
	host, port, _ := net.SplitHostPort(s.Listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = nodeHost
	}
	return net.JoinHostPort(host, port)
}

// certificateNames returns the sorted host names and IP addresses of a node's listener. The loopback names are for access through tunnels.
func (s Settings) certificateNames(n state.Node) []string {
	bound, _, _ := net.SplitHostPort(s.Address(n.Host))
	machine, _ := os.Hostname()
	names := append([]string{"localhost", "127.0.0.1", "::1", n.Name, n.Host, n.Attributes[state.AttrListen], bound, machine}, s.Names...)
	for i, name := range names {
		names[i] = strings.ToLower(name)
		if ip := net.ParseIP(name); ip != nil {
			names[i] = ip.String()
		}
	}
	slices.Sort(names)
	return slices.Compact(slices.DeleteFunc(names, isInvalidCertificateName))
}
