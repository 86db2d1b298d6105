package login

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// storedLogin is the content of the login file: what a login knows about its cluster.
type storedLogin struct {
	api.Entrance
	Asked time.Time `json:"asked"`
	// Given is the address at which the user logged in. It may be the only address that the user can reach.
	Given string `json:"given,omitempty"`
	// Outside maps manager IDs to addresses that the managers do not know themselves, such as a NAT's public address.
	Outside map[string]string `json:"outside,omitempty"`
}

var errLoginFileDamaged = errors.New("is damaged")

func readStoredLogin(dir string) (f storedLogin, err error) {
	path := filepath.Join(dir, loginFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return storedLogin{}, fmt.Errorf("%s %w: %w; log in again", path, errLoginFileDamaged, err)
	}
	return f, nil
}

func (f storedLogin) write(dir string) error {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, loginFile), b, 0o600)
}

// managerEndpoints returns the manager addresses to try, in order. The login address comes early, because some users can reach no other.
func (f storedLogin) managerEndpoints() (endpoints []mesh.Endpoint) {
	for _, m := range f.Managers {
		endpoints = append(endpoints, mesh.Endpoint{Address: m.Address})
		if address := f.Outside[m.ID]; address != "" {
			endpoints = append(endpoints, mesh.Endpoint{Address: address})
		}
	}
	isGiven := func(e api.Entry) bool { return e.Address == f.Given }
	direct, carried := mesh.Endpoint{Address: f.Given}, mesh.Endpoint{Address: f.Given, Carried: true}
	switch second := min(1, len(endpoints)); {
	case f.Given == "" || slices.Contains(endpoints, direct):
	case slices.ContainsFunc(f.Workers, isGiven):
		endpoints = slices.Insert(endpoints, second, carried)
	default: // the login address is a host name or public address of a manager or a worker, so try it both relayed (Carried) and directly
		endpoints = slices.Insert(endpoints, second, carried, direct)
	}
	for _, w := range f.Workers {
		if !isGiven(w) {
			endpoints = append(endpoints, mesh.Endpoint{Address: w.Address, Carried: true})
		}
	}
	return endpoints
}

func (f storedLogin) hasManager(id string) bool {
	return slices.ContainsFunc(f.Managers, func(m api.Entry) bool { return m.ID == id })
}

func (f storedLogin) hasSameCA(token mesh.Token) bool {
	ca, err := x509.ParseCertificate(f.CA)
	return err == nil && (&mesh.CA{Cert: ca}).Fingerprint() == token.CAFingerprint
}

// saveClusterInfo stores the cluster's description from a manager that has a leader, if it changed. Write errors are ignored.
func (l *Login) saveClusterInfo(e api.Entrance, outside map[string]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(e.Managers) == 0 || len(outside) == 0 && reflect.DeepEqual(e, l.file.Entrance) {
		return
	}
	l.file.Entrance, l.file.Asked = e, time.Now().UTC()
	stored, err := readStoredLogin(l.dir)
	if err != nil || stored.Cluster != e.Cluster || stored.Name != e.Name {
		return // another command has removed or replaced this login
	}
	all := map[string]string{}
	for _, some := range []map[string]string{l.file.Outside, stored.Outside, outside} {
		maps.Copy(all, some)
	}
	maps.DeleteFunc(all, func(id, _ string) bool { return !l.file.hasManager(id) })
	l.file.Given, l.file.Outside = stored.Given, all
	if l.file.write(l.dir) != nil {
		_ = l.writeCache()
	}
}

// loginCachePath is where a login in a read-only directory stores its updates. The file begins with a MAC, because it says which managers to trust, and CI
// systems share their caches with untrusted jobs.
func (l *Login) loginCachePath() (string, error) {
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "isonomia", "logins", l.id.ID), err
}

func (l *Login) computeCacheMAC(text []byte) []byte {
	h := hmac.New(sha256.New, l.id.Key.Seed())
	h.Write(slices.Concat([]byte("isonomia cached login "), text))
	return h.Sum(nil)
}

func (l *Login) writeCache() error {
	path, err := l.loginCachePath()
	if err != nil {
		return err
	}
	text, err := json.Marshal(l.file)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, append(l.computeCacheMAC(text), text...), 0o600)
}

// readCache replaces the login's data with the cached copy, if that copy has a valid MAC and is newer.
func (l *Login) readCache() {
	path, err := l.loginCachePath()
	if err != nil {
		return
	}
	b, err := os.ReadFile(path)
	if err != nil || len(b) < sha256.Size || !hmac.Equal(b[:sha256.Size], l.computeCacheMAC(b[sha256.Size:])) {
		return
	}
	var cached storedLogin
	if json.Unmarshal(b[sha256.Size:], &cached) == nil && cached.Cluster == l.file.Cluster && cached.Asked.After(l.file.Asked) {
		l.file = cached
	}
}
