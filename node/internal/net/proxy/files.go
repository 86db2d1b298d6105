package proxy

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// File names one of the proxy's files.
type File string

// The files. An old proxy reads those of a new agent, so fields are only added.
const (
	FileRoutes       File = "routes.json"       // Routes
	FileCertificates File = "certificates.json" // routing.Certificates
	FileIdentity     File = "link.pem"          // read only at the start
)

// Directories, from that of the proxy.
const (
	accessLogDir = "access"
	packagesDir  = "../packages"
)

// Routes is what a proxy serves. Sites and their routes change together.
type Routes struct {
	Table routing.Table  `json:"table"`
	Sites []routing.Site `json:"sites,omitempty"`
	// Unbound has the ports that the ingress lacks.
	Unbound []state.Obstacle `json:"unbound,omitempty"`
}

// The names of the sockets that the keeper holds.
const (
	SocketFront = "front"
	SocketLink  = "link"
	SocketDNS   = "dns"
	SocketHTTP  = "http"
	SocketHTTPS = "https"
	SocketHTTP3 = "http3"

	sharedPrefix = "shared "
	slotsPrefix  = "slots "
)

// SlotSocket returns the name of a slot's front.
func SlotSocket(s routing.Slot) string { return slotsPrefix + strconv.Itoa(s.Front()) }

func slotFront(socket string) (index int, ok bool) {
	digits, ok := strings.CutPrefix(socket, slotsPrefix)
	index, err := strconv.Atoi(digits)
	return index, ok && err == nil
}

// SharedSocket returns the name of the socket behind a shared or former port.
func SharedSocket(t routing.Target) string {
	b, _ := json.Marshal(t) // it has only strings
	return sharedPrefix + string(b)
}

func sharedTarget(socket string) (t routing.Target, ok bool) {
	text, ok := strings.CutPrefix(socket, sharedPrefix)
	ok = ok && json.Unmarshal([]byte(text), &t) == nil
	return t, ok
}

// Home is the data directory of a node, through which the agent reaches its proxies.
type Home string

func (h Home) path(f File) string { return filepath.Join(handoff.Dir(string(h)), string(f)) }

// AccessLog returns the directory of the access log, the only one to which the proxy can write.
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
	// New files get the directory's group.
	return errors.Join(os.Chown(h.path(""), 0, handoff.UID), os.Chmod(h.path(""), 0o750|fs.ModeSetgid),
		os.Chown(h.AccessLog(), handoff.UID, handoff.UID))
}

// Read returns the content of a file.
func (h Home) Read(f File) ([]byte, error) { return os.ReadFile(h.path(f)) }

// Write replaces a file. Only certificates are synced: after a power cut the agent writes the others before a proxy can start.
func (h Home) Write(f File, content []byte) error {
	const mode = 0o640
	if f == FileCertificates {
		return durable.WriteFile(h.path(f), content, mode)
	}
	next := h.path(f + ".next")
	err := os.WriteFile(next, content, mode)
	if err == nil {
		err = os.Chmod(next, mode) // whatever the umask is
	}
	if err != nil {
		_ = os.Remove(next)
		return err
	}
	return os.Rename(next, h.path(f))
}
