package relay

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"
)

// A stream of mesh.ProtoProxy begins with a request and its answer:
//
//	1 SYSTEM/SERVICE/PORT\n      connect to an instance; plain bytes follow. Earlier releases know only this.
//	2 SYSTEM/SERVICE/PORT/ID\n   connect to an instance; the frames of a new tunnel follow
//	3 ID\n                       the frames of that tunnel continue on this stream
//	4 ID\n                       does that tunnel still exist? Nothing follows.
//
//	+\n                          agreed
//	-REASON\n                    refused; the stream ends
//
// A line has at most 512 bytes. Nothing follows a request before its answer.

const maxLine = 512

// verb is the first word of a request.
type verb string

const (
	verbPlain  verb = "1"
	verbOpen   verb = "2"
	verbResume verb = "3"
	verbCheck  verb = "4"
)

// refusal is the reason in an answer. The texts of these two are part of the protocol.
type refusal string

const (
	errMalformed refusal = "the request for a port is malformed"
	errNoTunnel  refusal = "no such tunnel"
)

func (r refusal) Error() string { return string(r) }

// request names a port of a service, a tunnel, or both.
type request struct {
	verb                          verb
	system, service, port, tunnel string
}

// fields returns the parts that the request's verb has.
func (r *request) fields() []*string {
	switch r.verb {
	case verbPlain:
		return []*string{&r.system, &r.service, &r.port}
	case verbOpen:
		return []*string{&r.system, &r.service, &r.port, &r.tunnel}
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
	return string(r.verb) + " " + strings.Join(parts, "/") + "\n"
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
	line, err := readLine(r)
	if err != nil {
		return request{}, err
	}
	return parseRequest(line)
}

// readLine reads up to the end of a line and not a byte further.
func readLine(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); len(line) < maxLine; {
		if _, err := io.ReadFull(r, b); err != nil {
			return "", fmt.Errorf("read a line of the relay: %w", err)
		}
		if b[0] == '\n' {
			return string(line), nil
		}
		line = append(line, b[0])
	}
	return "", fmt.Errorf("a line of the relay is longer than %d bytes", maxLine)
}

// ask asks for a port and waits until it is connected.
func ask(c net.Conn, req request) error {
	if _, err := io.WriteString(c, req.line()); err != nil {
		return err
	}
	answer, err := readLine(c)
	switch {
	case err != nil:
		return err
	case answer == "+":
		return nil
	}
	return refusal(strings.ToValidUTF8(strings.TrimPrefix(answer, "-"), "?"))
}

// agree answers a request. If the stream is broken, its next reader finds that out.
func agree(c net.Conn) {
	_, _ = io.WriteString(c, "+\n")
	_ = c.SetDeadline(time.Time{})
}

// refuse answers with a reason and ends the stream.
func refuse(c net.Conn, why string) error {
	why = strings.ReplaceAll(why, "\n", " ")
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	_, err := io.WriteString(c, "-"+why[:min(len(why), maxLine-2)]+"\n")
	return errors.Join(err, c.Close())
}

// isTemporary reports whether accepting may succeed later: a connection was given up before it was taken, or there are no
// descriptors at the moment.
func isTemporary(err error) bool {
	for _, e := range []error{syscall.ECONNABORTED, syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EINTR} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
