package state

import (
	"strconv"
	"strings"
)

// AcceptWait has the program get the listening socket as its standard input.
const AcceptWait = "wait"

// TemplateSuffix ends the name of a file in a package that is filled in.
const TemplateSuffix = ".tmpl"

// Launch has the attributes of a process that pass unchanged from the model to the keeper. docs/DESIGN.md says how to
// add one.
type Launch struct {
	// Umask is the mask for new files, in octal digits; "" = 0022, the keeper's own.
	Umask string `cbor:"1,keyasint,omitempty" json:"umask,omitempty"`
	// StopSignal is the name of the signal that tells the main process to end; "" = "SIGTERM".
	StopSignal string `cbor:"2,keyasint,omitempty" json:"stop_signal,omitempty"`
	// Sockets are the names of the ports on which the process does not listen itself: it is handed the listening sockets, as
	// sd_listen_fds(3) has it. As in LISTEN_FDNAMES, with colons between them.
	Sockets string `cbor:"3,keyasint,omitempty" json:"sockets,omitempty"`
	// Accept says that the program is one for inetd, with one socket. It is AcceptWait, or how many connections are served at one
	// time, each by a process of its own.
	Accept string `cbor:"4,keyasint,omitempty" json:"accept,omitempty"`
	// Tasks is how many processes and threads it may have; 0 = types.Tasks.
	Tasks int `cbor:"5,keyasint,omitempty" json:"tasks,omitempty"`
	// Tmp is whose /tmp it sees: TmpPrivate or TmpShared; "" = its own, unless it is given a path in that of the node.
	Tmp string `cbor:"6,keyasint,omitempty" json:"tmp,omitempty"`
	// Image says that the package is a container image, among whose files the program runs. The image has defaults for the model. Since Version 3.
	Image bool `cbor:"7,keyasint,omitempty" json:"image,omitempty"`
	// Bare leaves the image's entry point out.
	Bare bool `cbor:"8,keyasint,omitempty" json:"bare,omitempty"`
	// Own are ports on which the program listens under numbers of its own, whatever it is told: "admin=8080 http=80". Since Version 3.
	Own string `cbor:"9,keyasint,omitempty" json:"own,omitempty"`
	// Capabilities are those that it has without being root, as package rights names them: "NET_ADMIN NET_RAW". Since Version 3.
	Capabilities string `cbor:"10,keyasint,omitempty" json:"capabilities,omitempty"`
	// Mounts are paths of the node that the program of an image sees, one on each line: "/srv/media:/media:ro". Since Version 3.
	Mounts string `cbor:"11,keyasint,omitempty" json:"mounts,omitempty"`
	// Templates are those of its files that it also finds in its package, one on each line. Since Version 3.
	Templates string `cbor:"12,keyasint,omitempty" json:"templates,omitempty"`
	// Path are the packages whose directory bin is in its PATH, in that order: "python tools". Since Version 3.
	Path string `cbor:"13,keyasint,omitempty" json:"path,omitempty"`
	// Datagrams are those of Sockets that are for UDP, in the same form. Since Version 3.
	Datagrams string `cbor:"14,keyasint,omitempty" json:"datagrams,omitempty"`
}

// OwnPorts returns Own by the names of the ports.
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
