package keeper

import (
	"context"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestOnlyASilentProxyHangs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, "silent"))
	testkit.Check(t, err)
	defer l.Close()
	for control, limit := range map[string]time.Duration{"silent": time.Minute, "missing": 50 * time.Millisecond} {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		if hangs := awaitHang(ctx, dir, control, time.Millisecond); hangs != (control == "silent") {
			t.Errorf("with a %s socket, it hangs: %t", control, hangs)
		}
		cancel()
	}
}
