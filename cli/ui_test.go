package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Not parallel: a fork of another test could keep the new script busy.
func TestBrowserGetsNoTokenInItsArguments(t *testing.T) {
	browser := filepath.Join(t.TempDir(), "browser")
	testkit.Check(t, os.WriteFile(browser, []byte("#!/bin/sh\necho \"$@\" > \"$0.args\"\n"), 0o700))
	const url = "http://127.0.0.1:1/#token=secret"
	page, err := openBrowser(browser, url)
	testkit.Check(t, err)
	defer os.Remove(page)
	var args []byte
	wait.Retry(t.Context(), time.Minute, time.Millisecond, func() bool {
		args, _ = os.ReadFile(browser + ".args")
		return len(args) > 0
	})
	text, _ := os.ReadFile(page)
	if info, err := os.Stat(page); err != nil || info.Mode().Perm() != 0o600 || string(args) != page+"\n" || !strings.Contains(string(text), url) {
		t.Errorf("the browser got %q, a file (%v, %v) with %q", args, info, err, text)
	}
}
