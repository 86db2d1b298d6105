package state

import (
	"strconv"
	"strings"
)

// AcceptWait is the value of Launch.Accept that passes the listening socket to the program as its standard input.
const AcceptWait = "wait"

// TemplateSuffix is the suffix of template files in a package.
const TemplateSuffix = ".tmpl"

// Launch has the attributes of a process that pass unchanged from the model to the keeper. docs/internals/DESIGN.md says how to
// add one.
type Launch struct {
	// Umask is the mask for new files, in octal digits; "" = 0022, the keeper's own.
	Umask string `cbor:"1,keyasint,omitempty" json:"umask,omitempty"`
	// StopSignal is the name of the signal that tells the main process to end; "" = "SIGTERM".
	StopSignal string `cbor:"2,keyasint,omitempty" json:"stop_signal,omitempty"`
	// Sockets names the ports whose listening sockets the process inherits, as in sd_listen_fds(3). Colons separate the
	// names, as in LISTEN_FDNAMES.
	Sockets string `cbor:"3,keyasint,omitempty" json:"sockets,omitempty"`
	// Accept marks an inetd-style program with one socket. It is AcceptWait, or the number of connections that are
	// served at one time, each by its own process.
	Accept string `cbor:"4,keyasint,omitempty" json:"accept,omitempty"`
	// Tasks is how many processes and threads it may have; 0 = types.Tasks.
	Tasks int `cbor:"5,keyasint,omitempty" json:"tasks,omitempty"`
	// Tmp is TmpPrivate or TmpShared. "" means private, unless the process is given a path in the node's /tmp.
	Tmp string `cbor:"6,keyasint,omitempty" json:"tmp,omitempty"`
	// Image says that the package is a container image: the program runs in its file system, with its defaults. Since Version 3.
	Image bool `cbor:"7,keyasint,omitempty" json:"image,omitempty"`
	// Bare leaves the image's entry point out.
	Bare bool `cbor:"8,keyasint,omitempty" json:"bare,omitempty"`
	// Own lists the fixed ports that the program always binds, by port name: "admin=8080 http=80". Since Version 3.
	Own string `cbor:"9,keyasint,omitempty" json:"own,omitempty"`
	// Capabilities are its Linux capabilities, as package rights names them: "NET_ADMIN NET_RAW". Since Version 3.
	Capabilities string `cbor:"10,keyasint,omitempty" json:"capabilities,omitempty"`
	// Mounts are paths of the node that the program of an image sees, one on each line: "/srv/media:/media:ro". Since Version 3.
	Mounts string `cbor:"11,keyasint,omitempty" json:"mounts,omitempty"`
	// Templates names those of Spec.Files that also appear in the package's directory, one on each line. Since Version 3.
	Templates string `cbor:"12,keyasint,omitempty" json:"templates,omitempty"`
	// Path are the packages whose directory bin is in its PATH, in that order: "python tools". Since Version 3.
	Path string `cbor:"13,keyasint,omitempty" json:"path,omitempty"`
	// Datagrams names the UDP sockets among Sockets, in the same format. Since Version 3.
	Datagrams string `cbor:"14,keyasint,omitempty" json:"datagrams,omitempty"`
	// Nix says that the program sees the closures of its packages at /nix/store. Since Version 8.
	Nix bool `cbor:"15,keyasint,omitempty" json:"nix,omitempty"`
	// Binds has the volume and mount blocks of a service with an image. Since Version 9.
	Binds Binds `cbor:"25,keyasint,omitempty" json:"binds,omitempty"`
	// Container is zero unless the service has isolation = "container". Since Version 9.
	Container Container `cbor:"30,keyasint,omitzero" json:"container,omitzero"`
	// Database is the engine that the model names for an image; "" = its node looks at the command. Since Version 15.
	Database Engine `cbor:"45,keyasint,omitempty" json:"database,omitempty"`
	// Supervision is zero for a program that is meant to run for ever. Since Version 9.
	Supervision Supervision `cbor:"40,keyasint,omitzero" json:"supervision,omitzero"`
	// Logging is zero if the output only goes to the node's log files. Since Version 25.
	Logging Logging `cbor:"60,keyasint,omitzero" json:"logging,omitzero"`
}

// OwnPorts returns Own as a map from port names to numbers.
func (l Launch) OwnPorts() map[string]int {
	out := map[string]int{}
	for _, f := range strings.Fields(l.Own) {
		name, number, _ := strings.Cut(f, "=")
		if n, err := strconv.Atoi(number); err == nil {
			out[name] = n
		}
	}
	return out
}

// Values of Launch.Tmp.
const (
	TmpPrivate = "private"
	TmpShared  = "shared"
)
