package remote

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
}

// String keeps a login out of messages.
func (Login) String() string { return "(login)" }
