package pglocal

import (
	"net"
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestDialFollowsNoLink(t *testing.T) {
	t.Parallel()
	own, linked := Socket{t.TempDir(), "1"}, Socket{t.TempDir(), "1"}
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", own.Path())
	testkit.Check(t, err)
	defer func() { _ = l.Close() }()
	testkit.Check(t, os.Symlink(own.Path(), linked.Path()))
	for socket, reached := range map[Socket]bool{own: true, linked: false} {
		c, err := socket.dial(t.Context())
		if err == nil {
			_ = c.Close()
		}
		if (err == nil) != reached {
			t.Errorf("%s: %v", socket.Path(), err)
		}
	}
}
