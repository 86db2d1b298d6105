package statetest

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dumps"
)

// Imported returns the payload and the warnings that result from importing a dump. It also checks that the dump is refused if it lacks the last
// quarter or more.
func Imported(t *testing.T, typ string, dump []byte) (activate.Payload, []string) {
	t.Helper()
	const cuts = 50
	for i := range cuts {
		size := len(dump) * 3 / 4 * i / cuts
		if _, err := dumps.Receive(bytes.NewReader(dump[:size]), dumps.Target{Type: typ}, func(string, io.Reader) error { return nil }); err == nil {
			t.Errorf("%d of %d bytes pass for a dump", size, len(dump))
		}
	}
	p := activate.Payload{Dir: t.TempDir()}
	warnings, err := dumps.Receive(bytes.NewReader(dump), dumps.Target{Type: typ}, func(file string, content io.Reader) error {
		b, err := io.ReadAll(content)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(p.Dir, file), b, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	return p, warnings
}
