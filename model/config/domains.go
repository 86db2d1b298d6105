package config

import (
	"strings"

	"golang.org/x/net/publicsuffix"
)

// Subdomain returns what a host name has before its registered domain, with the dot: "shop." for shop.example.co.uk.
func Subdomain(host string) string {
	domain, err := publicsuffix.EffectiveTLDPlusOne(host)
	if err != nil { // such as localhost
		return ""
	}
	return strings.TrimSuffix(host, domain)
}
