package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func script(t *testing.T, body string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gen.sh")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInventories(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "rack.json")
	if err := os.WriteFile(file, []byte(`[{"name":"n1","attributes":{"rack":"7"}}]`), 0o644); err != nil {
		t.Fatal(err)
	}
	src := state.Source{Files: map[string][]byte{"a.hcl": []byte("")}}
	gen := script(t, `echo note >&2; echo '[{"name":"n1","attributes":{"zone":"a"}}]'`)
	if err := AddInventories(t.Context(), []string{gen, file}, src); err != nil {
		t.Fatal(err)
	}
	if got := string(src.Files["01-gen.sh"+config.InventorySuffix]); !strings.Contains(got, `"zone":"a"`) {
		t.Errorf("of the program: %q", got)
	}
	if got := string(src.Files["02-rack"+config.InventorySuffix]); !strings.Contains(got, `"rack":"7"`) {
		t.Errorf("of the file: %q", got)
	}
}

// A generator that fails, prints too much or does not end stops the deploy before anything is sent.
func TestGeneratorsThatFail(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		body     string
		deadline time.Duration
		want     string
	}{
		{"echo no cloud here >&2; exit 3", time.Minute, "exit status 3: no cloud here"},
		{"head -c 2000000 /dev/zero", time.Minute, "prints more than"},
		{"sleep 600", 300 * time.Millisecond, "did not finish within"},
		{"sleep 600 & exec sleep 600", 300 * time.Millisecond, "did not finish within"},
	} {
		began := time.Now()
		_, err := runGenerator(t.Context(), script(t, tc.body), tc.deadline)
		if err == nil || !strings.Contains(err.Error(), tc.want) || api.CodeOf(err) != api.CodeInvalidModel {
			t.Errorf("%q: %v", tc.body, err)
		}
		if took := time.Since(began); took > time.Minute {
			t.Errorf("%q took %s", tc.body, took)
		}
	}
	if err := AddInventories(t.Context(), []string{"/nonexistent"}, state.Source{}); err == nil {
		t.Error("a file that there is not was taken")
	}
}
