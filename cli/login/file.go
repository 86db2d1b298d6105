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

// file is what a login knows of its cluster.
type file struct {
	api.Entrance
	Asked time.Time `json:"asked"`
	// Given is the address that the person logged in at. It may be the only one that they can reach.
	Given string `json:"given,omitempty"`
	// Outside has addresses that managers do not know as theirs, such as that of a NAT, by id.
	Outside map[string]string `json:"outside,omitempty"`
}

var errDamaged = errors.New("is damaged")

func readFile(dir string) (f file, err error) {
	path := filepath.Join(dir, loginFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(b, &f); err != nil {
		return file{}, fmt.Errorf("%s %w: %w; log in again", path, errDamaged, err)
	}
	return f, nil
}

func (f file) write(dir string) error {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, loginFile), b, 0o600)
}

// endpoints returns where to try, in order. The given address comes early, so that a person who needs it does not wait for
// every manager.
func (f file) endpoints() (endpoints []mesh.Endpoint) {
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
	default: // a name or a public address, of either kind of node
		endpoints = slices.Insert(endpoints, second, carried, direct)
	}
	for _, w := range f.Workers {
		if !isGiven(w) {
			endpoints = append(endpoints, mesh.Endpoint{Address: w.Address, Carried: true})
		}
	}
	return endpoints
}

func (f file) hasManager(id string) bool {
	return slices.ContainsFunc(f.Managers, func(m api.Entry) bool { return m.ID == id })
}

func (f file) hasCAOf(token mesh.Token) bool {
	ca, err := x509.ParseCertificate(f.CA)
	return err == nil && (&mesh.CA{Cert: ca}).Fingerprint() == token.CAFingerprint
}

// learn stores what a manager with a leader has said, if that is news. A command does not fail because it cannot.
func (l *Login) learn(e api.Entrance, outside map[string]string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(e.Managers) == 0 || len(outside) == 0 && reflect.DeepEqual(e, l.file.Entrance) {
		return
	}
	l.file.Entrance, l.file.Asked = e, time.Now().UTC()
	stored, err := readFile(l.dir)
	if err != nil || stored.Cluster != e.Cluster || stored.Name != e.Name {
		return // another command has removed this login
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

// cachePath is where a read-only login keeps what it learns. The file begins with a MAC: it says whom to trust, and CI
// systems share their caches with jobs that have no secrets.
func (l *Login) cachePath() (string, error) {
	dir, err := os.UserCacheDir()
	return filepath.Join(dir, "isonomia", "logins", l.id.ID), err
}

func (l *Login) mac(text []byte) []byte {
	h := hmac.New(sha256.New, l.id.Key.Seed())
	h.Write(slices.Concat([]byte("isonomia cached login "), text))
	return h.Sum(nil)
}

func (l *Login) writeCache() error {
	path, err := l.cachePath()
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
	return durable.WriteFile(path, append(l.mac(text), text...), 0o600)
}

// readCache prefers the cache to the login's file if it is sound and newer.
func (l *Login) readCache() {
	path, err := l.cachePath()
	if err != nil {
		return
	}
	b, err := os.ReadFile(path)
	if err != nil || len(b) < sha256.Size || !hmac.Equal(b[:sha256.Size], l.mac(b[sha256.Size:])) {
		return
	}
	var cached file
	if json.Unmarshal(b[sha256.Size:], &cached) == nil && cached.Cluster == l.file.Cluster && cached.Asked.After(l.file.Asked) {
		l.file = cached
	}
}
