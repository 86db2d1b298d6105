package config

import (
	"errors"
	"net/netip"
	"strings"

	"golang.org/x/net/idna"
)

// maxUnicodeHostBytes limits a host name's length before its conversion to ASCII, which takes quadratic time.
const maxUnicodeHostBytes = 1024

// CanonicalHost returns a host name as browsers send it: in lower case, in ASCII, and without a final dot. It may begin with "*.".
func CanonicalHost(text string) (string, error) {
	name, wildcard := strings.CutPrefix(strings.TrimSuffix(text, "."), "*.")
	switch {
	case len(name) > maxUnicodeHostBytes:
		return "", errors.New("the host name is too long")
	case strings.ContainsAny(name, ":/"):
		return "", errors.New("a host name cannot have a scheme, a port or a path")
	case strings.Contains(name, "*"):
		return "", errors.New("a wildcard * can stand only for the whole first label of a host name")
	}
	// Browsers accept hyphens as the third and fourth characters of a label, as in pr--1.example.org.
	name, err := idna.New(idna.MapForLookup(), idna.BidiRule(), idna.VerifyDNSLength(true), idna.CheckHyphens(false)).ToASCII(name)
	if dotted := "." + name + "."; err != nil || strings.Contains(dotted, "..") || strings.Contains(dotted, ".-") || strings.Contains(dotted, "-.") {
		return "", errors.New("a host name has up to 253 characters, in labels of 1 to 63 letters, digits and inner hyphens")
	}
	if wildcard {
		name = "*." + name
	}
	return name, nil
}

func isIPAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

const allNetworksKeyword = "all"

func (r *reader) readIPNetworks(a *attribute) (out []string) {
	for _, x := range r.stringsOf(a, nil) {
		network, err := netip.ParsePrefix(x.text)
		if address, notAddress := netip.ParseAddr(x.text); notAddress == nil {
			network, err = address.Prefix(address.BitLen())
		}
		switch {
		case x.text == allNetworksKeyword:
			out = append(out, "0.0.0.0/0", "::/0")
		case err != nil || network.Addr().Is4In6():
			r.rep.fail(x.at, `Write "192.0.2.7", "10.0.0.0/8", "2001:db8::/32" or "all".`, "%q is neither an IP address nor a network", x.text)
		default:
			out = append(out, network.Masked().String())
		}
	}
	return out
}
