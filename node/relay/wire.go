package relay

import (
	"io"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/internal/net/forward"
)

// A stream of mesh.ProtoProxy begins with a request and its answer:
//
//	1 SYSTEM/SERVICE/PORT\n      connect to an instance; plain bytes follow. Earlier releases know only this.
//	2 SYSTEM/SERVICE/PORT/ID\n   connect to an instance; the frames of a new tunnel follow
//	3 ID\n                       the frames of that tunnel continue on this stream
//	4 ID\n                       does that tunnel still exist? Nothing follows.
//	5 REQUEST/ID\n               like 2, with the request of a link. 1 and 2 reach only shared ports.
//
//	+\n                          agreed
//	-REASON\n                    refused; the stream ends
//
// A line has at most 512 bytes. Nothing follows a request before its answer.

// verb is the first word of a request.
type verb string

const (
	verbPlain  verb = "1"
	verbOpen   verb = "2"
	verbResume verb = "3"
	verbCheck  verb = "4"
	verbRoute  verb = "5"
)

// The texts of these refusals are part of the protocol.
const (
	errMalformed = forward.ErrMalformed
	errNoTunnel  = forward.Refusal("no such tunnel")
)

// request names a port of a service, a tunnel, or both.
type request struct {
	verb                          verb
	system, service, port, tunnel string
	route                         string // a forward.Request
}

// fields returns the parts that the request's verb has.
func (r *request) fields() []*string {
	switch r.verb {
	case verbPlain:
		return []*string{&r.system, &r.service, &r.port}
	case verbOpen:
		return []*string{&r.system, &r.service, &r.port, &r.tunnel}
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
