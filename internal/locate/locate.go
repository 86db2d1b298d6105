// Package locate finds the data directory and the socket of this machine's node.
package locate

import (
	"os"
	"path/filepath"
	"strings"
)

// Where an agent is found.
const (
	SocketName    = "api.sock"
	SystemDataDir = "/var/lib/isonomia"
)

// DataDir returns the default data directory of the user's agent.
func DataDir() string {
	if os.Getuid() == 0 {
		return SystemDataDir
	}
	if d := os.Getenv("XDG_STATE_HOME"); d != "" {
		return filepath.Join(d, "isonomia")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		home = "."
	}
	return filepath.Join(home, ".local", "state", "isonomia")
}

// HasOwnAgent reports whether the user runs an agent here.
func HasOwnAgent() bool { return hasSocket(DataDir()) }

func hasSocket(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, SocketName))
	return err == nil
}

// Socket returns the socket that path means: itself, or the one in that directory. "" means the user's own agent if it
// exists, else the machine's.
func Socket(path string) string {
	switch {
	case path == "" && !HasOwnAgent() && hasSocket(SystemDataDir):
		return filepath.Join(SystemDataDir, SocketName)
	case path == "":
		return filepath.Join(DataDir(), SocketName)
	}
	path = strings.TrimPrefix(path, "unix:")
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return filepath.Join(path, SocketName)
	}
	return path
}
