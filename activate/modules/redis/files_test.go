package redis

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var must = testkit.Check

// dirOf returns a directory with files, given as names and contents in turn.
func dirOf(t *testing.T, files ...string) string {
	t.Helper()
	dir := t.TempDir()
	for file := range slices.Chunk(files, 2) {
		path := filepath.Join(dir, file[0])
		must(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(file[1]), 0o644))
	}
	return dir
}

func (r *rig) start(t *testing.T) {
	t.Helper()
	r.in.Attempt++
	must(t, r.Start(t.Context(), r.in))
}

func (r *rig) expect(t *testing.T, commands, want string) {
	t.Helper()
	if got, err := r.cli(t.Context(), commands+"\n"); err != nil || strings.Join(strings.Fields(got), " ") != want {
		t.Fatalf("%q gives %q, want %q: %v", commands, got, want, err)
	}
}

// sealed returns an RDB file with a right checksum.
func sealed(text string) string {
	b := []byte(text + "\xff")
	return string(binary.LittleEndian.AppendUint64(b, sum(0, b)))
}

const (
	oneKey     = "\x00\x01k\x03new"
	expiredKey = "\xfc\x01\x00\x00\x00\x00\x00\x00\x00\x00\x01e\x01v"
)

func TestOwnNamesSurviveCrashes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.in.Package = dirOf(t, "a.conf", "dir ./\nlogfile /absent/log\ndbfilename q.rdb\ndatabases 32\nrename-command RPUSH add\ninclude more/*.inc\n",
		"more/1.inc", "APPENDONLY yes\r\nappendfsync always\r\nappendfilename 'q.aof'\r\nappenddirname \"my \\x6cog\"\r\nsave 900 5\r\n")
	live := statedir.Place(r.in.StateDir).Live()
	r.start(t)
	r.expect(t, "CONFIG GET appenddirname\nCONFIG GET save\nSELECT 20\nadd l a", "appenddirname my log save 900 5 OK 1")
	r.kill(t)
	r.start(t)
	r.expect(t, "SELECT 20\nadd l b", "OK 2")
	r.kill(t)
	crashed, stale := t.TempDir(), t.TempDir()
	must(t, os.CopyFS(crashed, os.DirFS(live)), os.CopyFS(stale, os.DirFS(filepath.Join(live, "my log"))))

	// The successor has other names, and knows the crashed instance only by its mark.
	first := r.in.Package
	r.in.ID, r.in.Package = "n1/cache/2", dirOf(t, "a.conf", "databases 32\n")
	r.start(t)
	r.expect(t, "SELECT 20\nRPUSH l c\nSAVE", "OK 3 OK")

	// An earlier release left an append-only file behind.
	r.kill(t)
	parts, err := filepath.Glob(stale + "/*")
	for _, part := range parts {
		must(t, os.Chtimes(part, time.Time{}, time.Now().Add(-time.Hour)))
	}
	must(t, err, os.Rename(stale, filepath.Join(live, "my log")))
	r.start(t)
	r.expect(t, "SELECT 20\nLLEN l", "OK 3")

	// A copy of the crashed server's directory is imported.
	must(t, r.Stop(t.Context(), r.in))
	r.in.Package = first
	must(t, r.Load(t.Context(), r.in, activate.Payload{Dir: crashed}))
	r.start(t)
	r.expect(t, "SELECT 20\nLRANGE l 0 -1", "OK a b")
}

func TestLoadAsksAServer(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.in.Package = dirOf(t, "a.conf", "aclfile first.acl\ndbfilename seed.db\n", "first.acl", "", "seed.db", sealed("REDIS0009\x00\x01k\x03old"))
	must(t, r.Create(t.Context(), r.in))
	before, good, broken := statetest.Tree(t, r.in.StateDir), sealed("REDIS0009\xfe\x00\xfb\x02\x01"+oneKey+expiredKey), t.TempDir()
	statetest.Program(t, broken, "valkey-server", "exit 1")
	for _, c := range []struct {
		want, dataset, users, programs string
		untried                        bool
	}{
		{want: "too short"},
		{want: "does not end", dataset: good[:len(good)-3]},
		{want: "written by redis 99.0", dataset: sealed("REDIS0079\xfa\x09redis-ver\x0499.0" + oneKey)},
		{want: "databases", dataset: sealed("REDIS0009\xfe\x20" + oneKey)},
		{want: "cannot read", dataset: sealed("REDIS0009\x00\x01k\x30short")},
		{want: "found 1 keys", dataset: sealed("REDIS0009\xfe\x00\xfb\x02\x00" + oneKey)},
		{want: "ACL", dataset: good, users: "user app on +nonsense\n"},
		{want: "memory", dataset: sealed("REDIS0009\xfa\x08used-mem\x101000000000000000" + oneKey), untried: true},
		{want: "valkey-server", dataset: good, programs: broken, untried: true},
	} {
		in := r.in
		if c.programs != "" {
			in.Settings = map[string]string{"redisPrograms": c.programs}
		}
		err := r.Load(t.Context(), in, activate.Payload{Dir: dirOf(t, rdbFile, c.dataset, usersFile, c.users)})
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, activate.ErrUntried) != c.untried {
			t.Errorf("want %q, untried %v: %v", c.want, c.untried, err)
		}
		must(t, activate.CompareFacts(before, statetest.Tree(t, r.in.StateDir)))
	}
	r.in.Package = ""
	r.start(t)
	r.expect(t, "GET k", "old")
	must(t, r.Stop(t.Context(), r.in), r.Load(t.Context(), r.in, activate.Payload{Dir: dirOf(t, "backup.rdb", good, "nodes.conf", "kept")}))
	r.start(t)
	r.expect(t, "APPEND k er\nGET k\nDBSIZE", "5 newer 1")
	p, err := r.Dump(t.Context(), r.in, t.TempDir(), false)
	server, versionErr := serverVersion(t.Context(), r.in.Settings, nil)
	must(t, err, versionErr)
	if files := statetest.Tree(t, p.Dir); server == "" || p.Server != server || len(files) != 2 || files["nodes.conf"] == "" {
		t.Errorf("%s dumped %+v with %v", server, p, files)
	}
}

func TestConfigurationRefused(t *testing.T) {
	t.Parallel()
	cases := map[string]string{"\ndir /var/lib/redis": "a.conf:2: dir", "cluster-config-file /srv/n": "cannot be used", "include a.conf": "include itself", "include absent": "no such file"}
	if os.Geteuid() == 0 {
		private := dirOf(t, "b.conf", "appendonly yes")
		must(t, os.Chmod(private, 0o700))
		cases["include "+private+"/b.conf"] = "not readable by all users"
	}
	for conf, want := range cases {
		in := activate.Instance{Service: "kv", StateDir: t.TempDir(), Package: dirOf(t, "a.conf", conf)}
		if err := New(t.TempDir(), nil, nil).Create(t.Context(), in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", conf, err, want)
		}
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add("a \"b\\n\" 'c\\''\n# d\n\"")
	f.Fuzz(func(t *testing.T, text string) {
		parseConfig("", text)
		if got := parseConfig("", "dir "+quote(text)); !slices.Equal(got[0].args, []string{text}) {
			t.Errorf("%q became %q", text, got[0].args)
		}
	})
}

func FuzzReadHeader(f *testing.F) {
	f.Add([]byte("VALKEY080\xfa\x0avalkey-ver\x059.1.0\xfa\x05ctime\xc2abcd\xfe\x00\xfb\x41\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h := readHeader(bytes.NewReader(b)); h.keys < 0 || len(h.server) > 64 {
			t.Errorf("%+v", h)
		}
	})
}
