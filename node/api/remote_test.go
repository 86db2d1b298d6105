package api_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLaptopIsNotToldToStartAnAgent(t *testing.T) {
	c := api.NewClientOver("a login", func(context.Context) (net.Conn, error) {
		laptop, node := net.Pipe()
		return laptop, node.Close()
	})
	_, err := c.Version(t.Context())
	if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != api.CodeUnreachable || !strings.Contains(e.Hint, "isonomia status") {
		t.Errorf("%#v", err)
	}
}
