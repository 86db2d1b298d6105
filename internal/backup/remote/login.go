package remote

import "cmp"

// Login is what opens a remote besides its URL. It is stored and sent as JSON. A directory needs none.
type Login struct {
	// S3.
	AccessKey    string `json:"access_key,omitempty"`
	SecretKey    string `json:"secret_key,omitempty"`
	SessionToken string `json:"session_token,omitempty"`
	CA           string `json:"ca,omitempty"` // PEM certificates that are trusted besides the system's

	// SFTP.
	Password   string   `json:"password,omitempty"`
	PrivateKey string   `json:"private_key,omitempty"` // PEM, without a passphrase
	HostKeys   []string `json:"host_keys,omitempty"`   // fingerprints, "SHA256:..."; the server must have one of them
	// Scanned says that HostKeys is only what the server has shown: no person or known_hosts vouches for it.
	Scanned bool `json:"scanned,omitempty"`
}

// Replacing returns l as the successor of another login to the same server. Trust in the server changes only if l says so.
func (l Login) Replacing(old Login) Login {
	l.CA = cmp.Or(l.CA, old.CA)
	if l.Scanned && len(old.HostKeys) > 0 {
		l.HostKeys, l.Scanned = old.HostKeys, old.Scanned
	}
	return l
}

// String keeps a login out of messages.
func (Login) String() string { return "(login)" }
