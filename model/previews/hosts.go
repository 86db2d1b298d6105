package previews

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Naming gives a copy host names that no deployment of its source can ever want.
type Naming struct {
	System string // the copy
	Domain string // as in config.Previews
	// Hosts are the canonical names that the source has, or that the copy's files would give it.
	Hosts []string
}

// HostsOf returns the host names of a model.
func HostsOf(m *config.Model) (hosts []string) {
	for _, in := range m.Ingresses {
		hosts = append(hosts, in.Hosts...)
	}
	return hosts
}

// splitFront takes off what stays in front of a copy's name, so that wildcards and the rules that add or remove www work as they are.
func splitFront(host string) (front, rest string) {
	for _, front := range []string{"*.", "www."} {
		if rest, has := strings.CutPrefix(host, front); has {
			return front, rest
		}
	}
	return "", host
}

// IsOwn reports whether a host name is one of the copy.
func (n Naming) IsOwn(host string) bool {
	_, rest := splitFront(host)
	return strings.HasPrefix(rest, n.System+".") && (n.Domain == "" || strings.HasSuffix(rest, "."+n.Domain))
}

// Host returns the copy's name for a canonical host name.
func (n Naming) Host(host string) string {
	front, rest := splitFront(host)
	switch {
	case n.IsOwn(host):
		return host
	case n.Domain == "":
		return front + n.System + "." + rest
	case isAddress(host):
		return n.System + "." + n.Domain
	}
	return front + n.System + "." + config.Subdomain(rest) + n.Domain
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// Check returns why the copy cannot have a name for a host, or nil. Another Domain mends that.
func (n Naming) Check(host string) error {
	if isAddress(host) && n.Domain == "" {
		return errors.New("an IP address cannot get the name of the copy in front")
	}
	own := n.Host(host)
	for _, other := range n.Hosts {
		if parent, isWildcard := strings.CutPrefix(other, "*"); isWildcard && !n.IsOwn(other) && strings.HasSuffix(own, parent) {
			return fmt.Errorf("%s would lie under %s, whose names belong to the source", own, other)
		}
		if other != host && !n.IsOwn(other) && !n.IsOwn(host) && n.Host(other) == own {
			return fmt.Errorf("%s and %s would both become %s", host, other, own)
		}
	}
	return nil
}

// mentionPattern matches a name with dots, which may be escaped as in a regular expression. It skips the escapes of a URL.
var mentionPattern = regexp.MustCompile(`%[0-9A-Fa-f]{2}|[A-Za-z0-9-]+(\\?\.[A-Za-z0-9-]+)+`)

// InText returns a text with the copy's names wherever it mentions one of Hosts.
func (n Naming) InText(text string) string {
	return mentionPattern.ReplaceAllStringFunc(text, func(written string) string {
		host := strings.ToLower(strings.ReplaceAll(written, `\`, ""))
		var own string
		switch label, _, _ := strings.Cut(host, "."); {
		case isAddress(host) || n.IsOwn(host):
			return written
		case slices.Contains(n.Hosts, host) || slices.Contains(n.Hosts, "*."+host):
			own = n.Host(host)
		case slices.Contains(n.Hosts, state.Wildcard(host)):
			own = label + strings.TrimPrefix(n.Host(state.Wildcard(host)), "*")
		default:
			return written
		}
		if strings.Contains(written, `\`) {
			return regexp.QuoteMeta(own)
		}
		return own
	})
}
