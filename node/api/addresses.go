package api

import (
	"context"
	"net/http"
	"net/url"
)

// Kinds of event about DNS records and floating IP addresses.
const (
	EventDNS            = "dns"             // the DNS records of a host name have changed
	EventDNSFailed      = "dns-failed"      // calls to the DNS provider are failing
	EventFloating       = "floating"        // a floating IP address has moved to another node
	EventFloatingFailed = "floating-failed" // the hook program that moves a floating address is failing
)

// Address is a public IP address for ingress clients, configured by an admin.
type Address struct {
	Address  string `json:"address"`
	Floating bool   `json:"floating"`
	// Node names the node that receives the address's traffic. It is empty for a floating address that no ingress uses.
	Node    string   `json:"node,omitempty"`
	Systems []string `json:"systems,omitempty"` // the systems that may use the address; empty means all
	Hook    []string `json:"hook,omitempty"`
	User    string   `json:"user,omitempty"`
	Faults  []string `json:"faults,omitempty"` // why the hook fails, or why nodes cannot take the address
}

// AddressRequest adds a public IP address, or replaces its settings. Set either Node or Floating.
type AddressRequest struct {
	Address  string   `json:"address"`
	Node     string   `json:"node,omitempty"` // name of the node that clients reach at the address
	Floating bool     `json:"floating,omitempty"`
	Systems  []string `json:"systems,omitempty"` // the systems that may use a floating address; default: all
	// Hook is a program, run on a manager, that asks the hosting provider to route a floating address. It is given the address and a node name.
	Hook []string `json:"hook,omitempty"`
	User string   `json:"user,omitempty"` // the user account that runs the hook; default: nobody
}

// HostRecords has the DNS address records of a host name that the cluster manages, as the DNS provider last listed them.
type HostRecords struct {
	Host     string      `json:"host"`
	Provider string      `json:"provider"` // cloudflare|rfc2136|hook
	TTL      int         `json:"ttl"`      // seconds
	Records  []DNSRecord `json:"records"`
}

// DNSRecord is an A, AAAA or CNAME record.
type DNSRecord struct {
	Value   string `json:"value"`
	Node    string `json:"node,omitempty"`    // name of the node that the record points to
	Foreign bool   `json:"foreign,omitempty"` // the cluster did not create the record, and does not change it
}

// AdoptRequest is the body of POST /v1/ingress/adopt.
type AdoptRequest struct {
	System string `json:"system"`
	Host   string `json:"host"`
	// Confirmed allows the request even if the host name loses its last public IPv4 or IPv6 address.
	Confirmed bool `json:"confirmed,omitempty"`
}

// Adopted lists the values of the existing DNS records that the cluster will replace with its own.
type Adopted struct {
	Host     string   `json:"host"`
	Replaced []string `json:"replaced"`
}

// Addresses lists the public IP addresses that are configured for ingress clients.
func (c *Client) Addresses(ctx context.Context) ([]Address, error) {
	return call[[]Address](ctx, c, queryTimeout, http.MethodGet, "/v1/addresses", nil)
}

// AddAddress adds a public IP address, and returns the updated list.
func (c *Client) AddAddress(ctx context.Context, req AddressRequest) ([]Address, error) {
	return call[[]Address](ctx, c, changeTimeout, http.MethodPost, "/v1/addresses", req)
}

// RemoveAddress removes a public IP address, and returns the remaining addresses.
func (c *Client) RemoveAddress(ctx context.Context, address string) ([]Address, error) {
	return call[[]Address](ctx, c, changeTimeout, http.MethodDelete, "/v1/addresses/"+url.PathEscape(address), nil)
}

// AdoptRecords lets the cluster replace the DNS records of a host name that it did not create.
func (c *Client) AdoptRecords(ctx context.Context, req AdoptRequest) (Adopted, error) {
	return call[Adopted](ctx, c, changeTimeout, http.MethodPost, "/v1/ingress/adopt", req)
}
