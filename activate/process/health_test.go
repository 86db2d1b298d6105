package process

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestAnswersToAProbe(t *testing.T) {
	t.Parallel()
	gaveUp := errors.New("the caller gave up")
	for name, c := range map[string]struct {
		answer string
		then   string // "close" the connection, "cancel" the probe, or keep the connection open
		want   string // in the error; "": healthy
	}{
		"kept open":      {answer: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"},
		"no length":      {answer: "HTTP/1.0 200 OK\r\n\r\nok", then: "close"},
		"a redirect":     {answer: "HTTP/1.1 302 Found\r\nLocation: http://elsewhere.invalid/\r\nContent-Length: 0\r\n\r\n"},
		"an endless one": {answer: "HTTP/1.1 200 OK\r\n\r\n" + strings.Repeat("more\n", 100)},
		"hints first":    {answer: "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n"},
		"chunks":         {answer: "HTTP/1.1 500 Oops\r\nTransfer-Encoding: chunked\r\n\r\n7\r\nno disk\r\n0\r\n\r\n", want: "500 Oops: no disk"},
		"not HTTP":       {answer: "SSH-2.0-OpenSSH\r\n", want: "malformed HTTP"},
		"endless header": {answer: "HTTP/1.1 200 OK\r\n" + strings.Repeat("A: b\r\n", http.DefaultMaxHeaderBytes/5), want: "GET "},
		"closed":         {then: "close", want: "EOF"},
		"silence":        {then: "cancel", want: gaveUp.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			go func() {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if req, err := http.ReadRequest(bufio.NewReader(conn)); err != nil || req.URL.Path != "/healthz" || !req.Close {
					return
				}
				_, _ = io.WriteString(conn, c.answer)
				if c.then == "cancel" {
					cancel(gaveUp)
				}
				if c.then != "close" {
					<-t.Context().Done()
				}
			}()
			spec := activate.Spec{Ports: map[string]int{"http": l.Addr().(*net.TCPAddr).Port}, Health: &activate.Health{HTTP: "/healthz"}}
			if err := probeHTTP(ctx, spec, "http"); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
