package forward

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// A link begins with a request, written as the query of a URL, and its answer. Unknown keys are ignored.
//
//	node=ID&port=PORT&service=SERVICE&system=SYSTEM\n    perhaps with the keys number, container, sibling, pinned, udp, insist, listen, own and visitor
//	node=ID&from=HOST:PORT&to=HOST:PORT\n                 a question, perhaps with the key udp; see sender.go
//
//	+\n          the instance is connected; its bytes follow
//	-REASON\n    refused; the link ends
//
// Nothing follows a request before its answer. With udp, each datagram is preceded by its length in two bytes, big-endian.

// MaxLine is the maximum length in bytes of a request or answer line, including the newline.
const MaxLine = 512

// Request asks a node for a connection to its local instance of a target.
type Request struct {
	Target     routing.Target
	Node       string // id of the node that receives the request
	Number     uint16 // the port number, used if Target.Port is routing.AnyPort
	Sibling    routing.Sibling
	Datagrams  bool
	Insist     bool       // the sender has no better upstream, so it accepts an instance of last resort
	MustListen bool       // see routing.Upstream.MustListen
	OwnClient  bool       // the client runs on the sending node; it did not come from outside through a shared port or an ingress
	Visitor    netip.Addr // the IP address of an outside client or of a container, if the instance should see it as the source
	// Question, if set, replaces Target: the request opens no connection, but asks who opened the given connection.
	Question routing.Connection

	clientTag uint32     // set by the receiving node; see routing.NodeTag
	source    netip.Addr // set by the receiving node; see routing.Caller
}

func (r Request) isForMirrorSyncer() bool { return r.Target == routing.SyncTarget(r.Target.System) }

// Refusal is the reason why a node rejected a Request. The texts of the constants below are part of the wire protocol.
type Refusal string

const (
	// ErrMalformed is the answer to a request that cannot be parsed.
	ErrMalformed           Refusal = "the request for a port is malformed"
	errLastResort          Refusal = "the instance is ill, on trial or leaving"
	errNotListening        Refusal = "the container does not listen on this port"
	errNoInstanceListening Refusal = "no instance listens behind the address"
	errMeshUnreachable     Refusal = "the mesh does not reach the node"
)

func (r Refusal) Error() string { return string(r) }

// nodeAnswered reports whether a request reached the other node: err is nil, or is a refusal from that node.
func nodeAnswered(err error) bool {
	refusal, ok := errors.AsType[Refusal](err)
	return err == nil || ok && refusal != errMeshUnreachable
}

// String encodes the request as one line, which contains no space and no slash.
func (r Request) String() string {
	v := url.Values{"node": {r.Node}, "system": {r.Target.System}, "service": {r.Target.Service}, "port": {r.Target.Port}}
	for key, set := range map[string]bool{"pinned": r.Target.Node != "", "udp": r.Datagrams || r.Question.Datagrams, "insist": r.Insist, "listen": r.MustListen, "own": r.OwnClient} {
		if set {
			v.Set(key, "")
		}
	}
	if r.Number != 0 {
		v.Set("number", strconv.Itoa(int(r.Number)))
	}
	if r.Sibling != 0 {
		v.Set("sibling", strconv.Itoa(int(r.Sibling)))
	}
	if r.Target.Container.IsValid() {
		v.Set("container", r.Target.Container.String())
	}
	if r.Visitor.IsValid() {
		v.Set("visitor", r.Visitor.String())
	}
	if r.Question.From.IsValid() {
		v.Set("from", r.Question.From.String())
		v.Set("to", r.Question.To.String())
	}
	return v.Encode()
}

// ParseRequest decodes a line that Request.String has encoded.
func ParseRequest(line string) (Request, error) {
	v, err := url.ParseQuery(line)
	r := Request{Target: routing.Target{System: v.Get("system"), Service: v.Get("service"), Port: v.Get("port")},
		Node: v.Get("node"), Datagrams: v.Has("udp"), Insist: v.Has("insist"), MustListen: v.Has("listen"), OwnClient: v.Has("own")}
	if err != nil || r.Node == "" {
		return Request{}, ErrMalformed
	}
	if number, err := strconv.ParseUint(v.Get("number"), 10, 16); err == nil {
		r.Number = uint16(number)
	}
	if sibling, err := strconv.ParseUint(v.Get("sibling"), 10, 16); err == nil {
		r.Sibling = routing.Sibling(sibling)
	}
	r.Target.Container, _ = netip.ParseAddr(v.Get("container"))
	r.Visitor, _ = netip.ParseAddr(v.Get("visitor"))
	if from, err := netip.ParseAddrPort(v.Get("from")); err == nil {
		to, _ := netip.ParseAddrPort(v.Get("to")) // if "to" is invalid, the source port alone is enough to answer
		r.Question = routing.Connection{From: from, To: to, Datagrams: r.Datagrams}
	}
	if v.Has("pinned") {
		r.Target.Node = r.Node
	}
	return r, nil
}

// ReadLine reads one line. It reads byte by byte, so that it consumes nothing after the newline.
func ReadLine(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); len(line) < MaxLine; {
		if _, err := io.ReadFull(r, b); err != nil {
			return "", fmt.Errorf("read a line from another node: %w", err)
		}
		if b[0] == '\n' {
			return string(line), nil
		}
		line = append(line, b[0])
	}
	return "", fmt.Errorf("a line from another node is longer than %d bytes", MaxLine)
}

// Ask sends a request line and waits for the answer. It returns a Refusal if the other node rejects the request.
func Ask(c net.Conn, line string) error {
	if _, err := io.WriteString(c, line+"\n"); err != nil {
		return err
	}
	answer, err := ReadLine(c)
	if err != nil || answer == "+" {
		return err
	}
	return Refusal(strings.ToValidUTF8(strings.TrimPrefix(answer, "-"), "?"))
}

// Agree tells the other end that its request is accepted. A write error is ignored, because the next read of c fails too.
func Agree(c net.Conn) {
	_ = c.SetDeadline(time.Time{})
	_, _ = io.WriteString(c, "+\n")
}

// Refuse tells the other end why its request is rejected, and closes c.
func Refuse(c net.Conn, reason error) {
	if refusal, ok := errors.AsType[Refusal](reason); ok {
		reason = refusal
	}
	why := strings.ReplaceAll(reason.Error(), "\n", " ")
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(c, "-"+why[:min(len(why), MaxLine-2)]+"\n")
	_ = c.Close()
}
