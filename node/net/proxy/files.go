package proxy

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// File is the name of one of the proxy's configuration files.
type File string

// The proxy's configuration files. An old proxy may read files written by a newer agent, so their fields may be added but never changed.
const (
	FileRoutes       File = "routes.json"       // contains Routes
	FileCertificates File = "certificates.json" // contains routing.Certificates
	FileIdentity     File = "link.pem"          // credentials for connections to other nodes; read only when the proxy starts
)

// These paths are relative to the proxy's directory.
const (
	accessLogDir = "access"
	packagesDir  = "../packages"
)

// Routes is the routing configuration of a proxy. Sites and the routing table are in one file, so that they change together.
type Routes struct {
	Table routing.Table  `json:"table"`
	Sites []routing.Site `json:"sites,omitempty"`
	// Unbound describes the ports that the ingress could not bind.
	Unbound []state.Obstacle `json:"unbound,omitempty"`
}

// The names of the listening sockets that the keeper (process supervisor) holds for the proxy.
const (
	SocketFront = "front"
	SocketLink  = "link"
	SocketDNS   = "dns"
	SocketHTTP  = "http"
	SocketHTTPS = "https"
	SocketHTTP3 = "http3"

	sharedSocketPrefix = "shared "
	slotSocketPrefix   = "slots "
)

// SlotSocket returns the name of the proxy socket to which the kernel redirects connections to any port of a container (routing.Slot).
func SlotSocket(s routing.Slot) string { return slotSocketPrefix + strconv.Itoa(s.Front()) }

func parseSlotSocketName(socket string) (index int, ok bool) {
	digits, ok := strings.CutPrefix(socket, slotSocketPrefix)
	index, err := strconv.Atoi(digits)
	return index, ok && err == nil
}

// SharedSocket returns the name of the proxy socket for a shared port (open on every node), or for the old port of a moved service.
func SharedSocket(t routing.Target) string {
	b, _ := json.Marshal(t) // cannot fail: a Target has only strings
	return sharedSocketPrefix + string(b)
}

func parseSharedSocketName(socket string) (t routing.Target, ok bool) {
	text, ok := strings.CutPrefix(socket, sharedSocketPrefix)
	ok = ok && json.Unmarshal([]byte(text), &t) == nil
	return t, ok
}

// Home is the path of a node's data directory. Its methods let the agent write the proxy's files and talk to the running proxies.
type Home string

func (h Home) path(f File) string { return filepath.Join(handoff.Dir(string(h)), string(f)) }

// AccessLog returns the directory of the access log, which is the only directory that the proxy can write to.
func (h Home) AccessLog() string { return h.path(accessLogDir) }

// Prepare makes the proxy's directories.
func (h Home) Prepare() error {
	if err := os.MkdirAll(h.AccessLog(), 0o700); err != nil {
		return err
	}
	durable.Sweep(h.path(FileCertificates))
	if os.Geteuid() != 0 {
		return nil
	}
	// With the setgid bit, new files get the directory's group, so the proxy can read them.
	return errors.Join(os.Chown(h.path(""), 0, handoff.UID), os.Chmod(h.path(""), 0o750|fs.ModeSetgid),
		os.Chown(h.AccessLog(), handoff.UID, handoff.UID))
}

// Read returns the content of a file.
func (h Home) Read(f File) ([]byte, error) { return os.ReadFile(h.path(f)) }

// Write atomically replaces a file. Only certificates are fsynced: after a power cut, the agent rewrites the other files before a proxy can start.
func (h Home) Write(f File, content []byte) error {
	const mode = 0o640
	if f == FileCertificates {
		return durable.WriteFile(h.path(f), content, mode)
	}
	next := h.path(f + ".next")
	err := os.WriteFile(next, content, mode)
	if err == nil {
		err = os.Chmod(next, mode) // WriteFile's mode is reduced by the umask
	}
	if err != nil {
		_ = os.Remove(next)
		return err
	}
	return os.Rename(next, h.path(f))
}
