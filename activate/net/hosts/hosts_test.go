package hosts

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

var names = []routing.Name{
	{Address: netip.MustParseAddr("240.0.0.1"), System: "shop", Full: "db.shop.internal", Short: []string{"db", "localhost", "SQL", "x\n1.2.3.4 y"}},
	{Address: netip.MustParseAddr("240.0.0.2"), System: "blog", Full: "db.blog.internal", Short: []string{"db"}},
}

func TestTexts(t *testing.T) {
	const machine = "127.0.0.1\tlocalhost # sql\n10.0.0.1 DB old\n::2 db"
	for what, c := range map[string]struct{ got, want string }{
		"process": {Compose(machine, names, "shop", MachineFirst), machine + "\n240.0.0.1 db.shop.internal sql\n240.0.0.2 db.blog.internal\n"},
		"image": {Compose(machine, names, "shop", ServicesFirst),
			"127.0.0.1\tlocalhost # sql\n10.0.0.1 old\n240.0.0.1 db.shop.internal db\n240.0.0.1 sql\n240.0.0.2 db.blog.internal\n"},
		"other system":  {Compose("", names, "blog", MachineFirst), "240.0.0.1 db.shop.internal\n240.0.0.2 db.blog.internal db\n"},
		"not edited":    {Merge("a\n", "a\n", "b\na\n"), "b\na\n"},
		"edited":        {Merge("cut\nold\nkept\n", "old\nkept\nown", "cut\nkept\nnew\n"), "kept\nown\nnew\n"},
		"merged before": {Merge("old\n", "own\nnew\n", "new\n"), "own\nnew\n"},
		"no nsswitch":   {FilesFirst(""), "hosts: files dns\n"},
		"files first":   {FilesFirst("hosts:\tmymachines files dns"), "hosts:\tmymachines files dns"},
		"resolved":      {FilesFirst("#hosts: files\nhosts: resolve [!UNAVAIL=return] files\n"), "#hosts: files\nhosts: files resolve [!UNAVAIL=return] files\n"},
		"search":        {SearchDomains("domain a\nsearch b c\n", "n1.d"), "b c"},
		"no search":     {SearchDomains("", "n1.d"), "d"},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %q, want %q", what, c.got, c.want)
		}
	}
}

func FuzzCompose(f *testing.F) {
	f.Add("10.0.0.1 db DB # db\r\n::1 db")
	f.Fuzz(func(t *testing.T, machine string) {
		found := ""
		for line := range strings.Lines(Compose(machine, names, "shop", ServicesFirst)) {
			address, called := parseHostsLine(line)
			for _, name := range called {
				if strings.EqualFold(name, "db") {
					found += address
				}
			}
		}
		if found != "240.0.0.1" {
			t.Errorf("db is %q", found)
		}
	})
}

func TestReadersMissNoName(t *testing.T) {
	dir := t.TempDir()
	files := New(dir)
	update := func(n int) string {
		failed := Write(dir, names[n%2:])
		links, err := files.Links("blog")
		if failed != nil || err != nil {
			t.Error(failed, err)
		}
		return links[Path]
	}
	path, done := update(0), make(chan struct{})
	go func() {
		defer close(done)
		for n := range 50 {
			update(n)
		}
	}()
	for !t.Failed() {
		if text, err := os.ReadFile(path); !strings.Contains(string(text), "db.blog.internal") {
			t.Errorf("read %q: %v", text, err)
		}
		select {
		case <-done:
			return
		default:
		}
	}
	<-done
}

func TestUnusedFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	files := New(dir)
	for i, system := range []string{"shop", "blog"} {
		failed := Write(dir, names[i:])
		if _, err := files.Links(system); failed != nil || err != nil {
			t.Fatal(failed, err)
		}
	}
	files.removeUnusedFiles(files.currentVersion().all)
	if left, _ := filepath.Glob(files.dir + "/*.hosts*"); len(left) != 2 || filepath.Base(left[0]) != "blog.hosts" {
		t.Errorf("left: %v", left)
	}
}
