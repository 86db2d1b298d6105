package routing

import (
	"crypto/sha256"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Certificates is what the ingress needs for HTTPS. It is stored as JSON, and contains private keys.
type Certificates struct {
	Certificates []Certificate `json:"certificates,omitempty"`
	Challenges   []Challenge   `json:"challenges,omitempty"`
	// Lacking lists the hosts whose certificate exists in the cluster but has not reached this node.
	Lacking []string `json:"lacking,omitempty"`

	Approved ApprovedHosts `json:"approved,omitzero"`
}

// ApprovedHosts are the hosts that belong to the Site with ApproveHosts, with or without a certificate.
type ApprovedHosts struct {
	System string   `json:"system"`
	Hosts  []string `json:"hosts"` // sorted
}

// Approval is a proxy's report that the application of a system has just approved a host, or has failed to answer.
type Approval struct {
	System string `json:"system"`
	Host   string `json:"host,omitempty"`
	Fault  string `json:"fault,omitempty"` // set instead of Host
}

// Certificate is a certificate chain with its key.
type Certificate struct {
	// Hosts are the host names that use this certificate, written as in Site.Hosts. Other names in the certificate are ignored.
	Hosts []string `json:"hosts"`
	Chain string   `json:"chain"` // the certificate chain as PEM, the leaf first
	Key   string   `json:"key"`   // the private key, as PEM
}

// Challenge is the response to an ACME HTTP-01 challenge.
type Challenge struct {
	Token  string `json:"token"`
	Answer string `json:"answer"` // the ACME key authorization, which is the body of the response
}

// ChallengePath, followed by a Challenge's token, is the URL path of that challenge. The ingress answers it for every host and every client.
const ChallengePath = "/.well-known/acme-challenge/"

// NodeBeacon returns a permanent ACME-style HTTP challenge whose answer shows which node an IP address leads to. All nodes use the same Token.
func NodeBeacon(s *state.State, node string) Challenge {
	digest := func(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(s.Cluster.ID+"/"+text))) }
	return Challenge{Token: "isonomia-node-" + digest(""), Answer: digest(node)}
}
