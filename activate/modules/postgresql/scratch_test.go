package postgresql

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

func TestScratchServer_Long(t *testing.T) {
	t.Parallel()
	c := start(t)
	in, m := c.instance(t, "tried"), New(t.TempDir())
	succeed(t, m.Start(t.Context(), in))
	good, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
	rows, err := os.ReadFile(filepath.Join(good.Dir, rowsFile))
	succeed(t, err)
	try := func(spoil func(*activate.Payload)) error {
		p := good
		p.Dir = t.TempDir()
		succeed(t, os.CopyFS(p.Dir, os.DirFS(good.Dir)))
		spoil(&p)
		dir := filepath.Join(t.TempDir(), strings.Repeat("too long for a socket, ", 4))
		succeed(t, os.Mkdir(dir, 0o700))
		return m.TestLoad(t.Context(), in, p, dir)
	}
	succeed(t, try(func(*activate.Payload) {}))
	for name, spoil := range map[string]func(*activate.Payload){
		"truncated": func(p *activate.Payload) {
			succeed(t, os.Truncate(filepath.Join(p.Dir, rowsFile), int64(strings.Index(string(rows), "1\tfirst"))))
		},
		"without its indexes": func(p *activate.Payload) { succeed(t, os.Truncate(filepath.Join(p.Dir, afterFile), 0)) },
		"an empty archive": func(p *activate.Payload) {
			*p = activate.Payload{Dir: t.TempDir()}
			succeed(t, os.WriteFile(filepath.Join(p.Dir, plainFile), nil, 0o600))
		},
		"of a newer server": func(p *activate.Payload) { p.Server = "postgresql 99.1" },
	} {
		if err := try(spoil); err == nil || errors.Is(err, activate.ErrUntried) {
			t.Errorf("%s: %v", name, err)
		}
	}
	c.kill()
	succeed(t, try(func(*activate.Payload) {}))
	if err := try(func(p *activate.Payload) { p.Server = "postgresql 10.1" }); !errors.Is(err, activate.ErrUntried) {
		t.Errorf("without the server and its programs: %v", err)
	}
	c.run(t)
}
