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

// Settings are an operator's choices.
type Settings struct {
	Listen   string   // [HOST]:PORT; "" = there is no listener
	Names    []string // further host names and IP addresses
	CertFile string   // PEM, with its chain; "" = the cluster signs a certificate
	KeyFile  string
}

const (
	maxExtraNames = 50
	maxNames      = 2 * maxExtraNames // of a certificate
	maxNameLength = 253
)

var dnsName = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

func isInvalidName(name string) bool {
	return net.ParseIP(name) == nil && (len(name) > maxNameLength || !dnsName.MatchString(name))
}

// Check refuses settings that can never work. It opens neither the port nor the files, whose faults may pass.
func (s Settings) Check() error {
	_, port, _ := net.SplitHostPort(s.Listen)
	number, err := strconv.ParseUint(port, 10, 16)
	switch invalid := slices.IndexFunc(s.Names, isInvalidName); {
	case s.Listen == "" && (len(s.Names) > 0 || s.CertFile != "" || s.KeyFile != ""):
		return errors.New("--https-name, --https-cert and --https-key need --https")
	case s.Listen != "" && (err != nil || number == 0):
		return fmt.Errorf("address %q is not [HOST]:PORT, such as :7443 (--https)", s.Listen)
	case (s.CertFile == "") != (s.KeyFile == ""):
		return errors.New("--https-cert and --https-key must be given together")
	case invalid >= 0:
		return fmt.Errorf("%q is not a host name or an IP address (--https-name)", s.Names[invalid])
	case len(s.Names) > maxExtraNames:
		return fmt.Errorf("a node can have at most %d additional host names (--https-name)", maxExtraNames)
	}
	return nil
}

// Address returns the HOST:PORT at which others reach the listener of a node with that host.
func (s Settings) Address(nodeHost string) string {
	host, port, _ := net.SplitHostPort(s.Listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = nodeHost
	}
	return net.JoinHostPort(host, port)
}

// namesOf returns the sorted names under which a node answers. Those of loopback are for tunnels.
func (s Settings) namesOf(n state.Node) []string {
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
	return slices.Compact(slices.DeleteFunc(names, isInvalidName))
}
