package routing

// Certificates is what the ingress needs for HTTPS. It is stored as JSON, and has private keys.
type Certificates struct {
	Certificates []Certificate `json:"certificates,omitempty"`
	Challenges   []Challenge   `json:"challenges,omitempty"`
	// Lacking has the hosts for which the cluster has a certificate, and this node has none.
	Lacking []string `json:"lacking,omitempty"`
}

// Certificate is a certificate chain with its key.
type Certificate struct {
	// Hosts are the hosts of the sites that use it, written as in Site. Other names in the certificate do not count.
	Hosts []string `json:"hosts"`
	Chain string   `json:"chain"` // PEM, the leaf first
	Key   string   `json:"key"`   // PEM
}

// Challenge is the answer to an HTTP-01 challenge of ACME.
type Challenge struct {
	Token  string `json:"token"`
	Answer string `json:"answer"` // the key authorization
}

// ChallengePath is followed by a Challenge's token. The ingress answers it for every host and every client.
const ChallengePath = "/.well-known/acme-challenge/"
