// Package locate finds the data directory and the socket of this machine's node.
package locate

import (
	"os"
	"path/filepath"
	"strings"
)

// The file name of an agent's API socket, and the data directory of the system-wide agent.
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

// HasOwnAgent reports whether the current user runs an agent of their own on this machine.
func HasOwnAgent() bool { return hasSocket(DataDir()) }

func hasSocket(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, SocketName))
	return err == nil
}

// Socket returns the API socket for path, which is a socket or its directory. "" selects the user's own agent if any, else the system-wide one.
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
