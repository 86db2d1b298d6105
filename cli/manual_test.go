package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestManPages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	invoke(t, nil, []string{"man-pages", dir}).want(t, 0)
	page := func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name+".1"))
		return string(text)
	}
	wantContains(t, page("isonomia"), `.BR isonomia\-deploy (1)`)
	wantContains(t, page("isonomia-token-create"), `.B \-\-uses`, ".SH EXAMPLES", ".BR isonomia-token (1)")
	wantContains(t, page("isonomia-agent"), "(default /var/lib/isonomia for root")
	if page("isonomia-keeper") != "" {
		t.Error("a hidden command has a page")
	}
	if got, want := escapeRoff(".env\n'a\\b"), "\\&.env\n\\(aqa\\eb\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
