package address

import (
	"net"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestAnsweredWithin(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	check(err)
	defer client.Close()
	server, err := l.Accept()
	check(err)
	defer server.Close()
	answered := func(span time.Duration) bool {
		is, err := AnsweredWithin(span, []int{l.Addr().(*net.TCPAddr).Port})
		check(err)
		return is
	}
	for _, sender := range []net.Conn{client, server} {
		_, err = sender.Write([]byte("hello"))
		check(err)
		if got := answered(time.Hour); got != (sender == server) {
			t.Errorf("answered is %t after %v has sent", got, sender.LocalAddr())
		}
	}
	for deadline := time.Now().Add(time.Minute); answered(10 * time.Millisecond); {
		if time.Now().After(deadline) {
			t.Fatal("an old answer still counts")
		}
	}
}
