package cli

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLostAnswerWarnsOfALostKey(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer node.Close()
	client := api.NewClientOver("n1", func(context.Context) (net.Conn, error) { return net.Dial("tcp", node.Listener.Addr().String()) })
	path := filepath.Join(t.TempDir(), "key")
	for range 2 { // no empty file is in the way of the next try
		if e, ok := errors.AsType[*api.Error](makeRecoveryKey(t.Context(), client, path)); !ok || !strings.Contains(e.Hint, "nobody has") {
			t.Fatalf("got %+v", e)
		}
	}
}
