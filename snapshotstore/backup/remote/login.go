package remote

import "cmp"

// Login holds the credentials for a backup remote. It is stored and sent as JSON. A directory remote needs none.
type Login struct {
	// Credentials for S3.
	AccessKey    string `json:"access_key,omitempty"`
	SecretKey    string `json:"secret_key,omitempty"`
	SessionToken string `json:"session_token,omitempty"`
	CA           string `json:"ca,omitempty"` // PEM certificates that are trusted in addition to the system's

	// Credentials for SFTP.
	Password   string   `json:"password,omitempty"`
	PrivateKey string   `json:"private_key,omitempty"` // the SSH key in PEM form, without a passphrase
	HostKeys   []string `json:"host_keys,omitempty"`   // the accepted SSH host key fingerprints ("SHA256:..."); the server must match one
	// Scanned means that HostKeys were taken from the server itself, and were not confirmed by a user or by known_hosts.
	Scanned bool `json:"scanned,omitempty"`
}

// Replacing returns the credentials l, completed with the CA and host keys of the old credentials for the same server, unless l sets new ones.
func (l Login) Replacing(old Login) Login {
	l.CA = cmp.Or(l.CA, old.CA)
	if l.Scanned && len(old.HostKeys) > 0 {
		l.HostKeys, l.Scanned = old.HostKeys, old.Scanned
	}
	return l
}

// String returns a placeholder, so that credentials never appear in logs or errors.
func (Login) String() string { return "(login)" }
