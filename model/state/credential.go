package state

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
)

// Credential returns the password of a service that was deployed before secrets existed: see MadeSecret. Every member
// can derive it. It returns "" if the cluster has no key yet.
func (s *State) Credential(system, service string) string {
	if len(s.Cluster.StoreKey) == 0 {
		return ""
	}
	m := hmac.New(sha256.New, s.Cluster.StoreKey)
	m.Write([]byte("credential\x00" + system + "/" + service))
	return hex.EncodeToString(m.Sum(nil)[:16])
}
