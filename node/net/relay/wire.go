package relay

import (
	"io"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/net/forward"
)

// A stream of mesh.ProtoProxy begins with a request and its answer:
//
//	5 REQUEST/ID\n               connect to an instance, with the request of a link; the frames of a new tunnel follow
//	3 ID\n                       the frames of that tunnel continue on this stream
//	4 ID\n                       does that tunnel still exist? Nothing follows.
//
//	+\n                          agreed
//	-REASON\n                    refused; the stream ends
//
// A line has at most 512 bytes. Nothing follows a request before its answer.

// verb is the first word of a request. The numbers 1 and 2 are retired.
type verb string

const (
	verbResume verb = "3"
	verbCheck  verb = "4"
	verbRoute  verb = "5"
)

// The texts of these refusals are part of the protocol.
const (
	errMalformed = forward.ErrMalformed
	errNoTunnel  = forward.Refusal("no such tunnel")
)

// request names a tunnel, and for a new one its target.
type request struct {
	verb   verb
	tunnel string
	route  string // a forward.Request
}

// fields returns the parts that the request's verb has.
func (r *request) fields() []*string {
	switch r.verb {
	case verbRoute:
		return []*string{&r.route, &r.tunnel}
	case verbResume, verbCheck:
		return []*string{&r.tunnel}
	}
	return nil
}

func (r request) line() string {
	var parts []string
	for _, field := range r.fields() {
		parts = append(parts, *field)
	}
	return string(r.verb) + " " + strings.Join(parts, "/")
}

// parseRequest reads a first line without its end.
func parseRequest(line string) (request, error) {
	first, rest, _ := strings.Cut(line, " ")
	req, parts := request{verb: verb(first)}, strings.Split(rest, "/")
	fields := req.fields()
	if len(parts) != len(fields) {
		return request{}, errMalformed
	}
	for i, p := range parts {
		if p == "" || strings.ContainsFunc(p, func(c rune) bool { return c <= ' ' || c > '~' }) {
			return request{}, errMalformed
		}
		*fields[i] = p
	}
	return req, nil
}

func readRequest(r io.Reader) (request, error) {
	line, err := forward.ReadLine(r)
	if err != nil {
		return request{}, err
	}
	return parseRequest(line)
}
