package api

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
)

// CopyRequest is the body of POST /v1/cp. The instance and the user are chosen as in an ExecRequest.
type CopyRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Node    string `json:"node,omitempty"`
	Index   *int   `json:"index,omitempty"`
	User    string `json:"user,omitempty"`
	// Path is absolute, or below the service's working directory, or below "~", its home.
	Path string `json:"path"`
	// Top is the name of the file or directory in the archive. With "." or "", the archive has a directory's contents.
	Top    string `json:"top,omitempty"`
	Upload bool   `json:"upload,omitempty"` // to the service
	// Owners keeps the numbers of users and groups. With it, ask for the protocol isonomia-exec-2.
	Owners bool `json:"owners,omitempty"`
	// EvenIfStopped uses a fresh instance, as POST /v1/run does, if the service is stopped, sleeps or fails. Only what is copied
	// into a volume outlives that instance.
	EvenIfStopped bool `json:"even_if_stopped,omitempty"`
}

func (r CopyRequest) needsProtocol2() bool { return r.Owners }

// Copy sends a tar archive from in to a service, or writes one of its files to out. warn hears of files that are left out.
func (c *Client) Copy(ctx context.Context, req CopyRequest, in io.Reader, out io.Writer, warn func(string)) error {
	said := &lastLine{earlier: warn}
	code, err := c.session(ctx, "/v1/cp", req, ExecStreams{In: in, Out: out, Errors: said})
	last := strings.TrimSpace(said.text)
	if err == nil && code != 0 {
		return &Error{Code: CodeFailed, Where: req.Service, Message: fmt.Sprintf("in %s: %s", req.Service, cmp.Or(last, "the copy was interrupted"))}
	}
	if last != "" {
		warn(last)
	}
	return err
}

// lastLine keeps the last line that is written to it, and passes on the others.
type lastLine struct {
	text    string
	earlier func(string)
}

func (l *lastLine) Write(p []byte) (int, error) {
	for l.text += string(p); ; {
		line, rest, _ := strings.Cut(l.text, "\n")
		if rest == "" && len(line) < MaxFrame {
			return len(p), nil
		}
		l.earlier(line)
		l.text = rest
	}
}
