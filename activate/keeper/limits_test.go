package keeper

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// takesMemory takes 100 MB: tail keeps a line that does not end, however long it is.
const takesMemory = "head -c 100000000 /dev/zero | tail -n 1 | wc -c"

// A service that takes more memory than it may is ended as a whole, and the reason is said.
func TestOutOfMemory(t *testing.T) {
	t.Parallel()
	if held, _ := confine.Held(); !slices.Contains(held, "memory") {
		testkit.Missing(t, "no control groups for memory to be made here")
	}
	b := newBench(t, "keeper")
	s := b.sh("a", "sleep 1000 & "+takesMemory+"; exec sleep 1000")
	s.Limits.Memory = 64 << 20
	b.start(s)
	st := b.exited("a")
	if !st.Exit.OutOfMemory || st.Exit.Memory != 64<<20 || !strings.Contains(st.Exit.String(), "64 MiB") {
		t.Errorf("%+v: %v", st.Exit, st.Exit)
	}
	log, err := os.ReadFile(filepath.Join(b.dir, "a.log"))
	if err != nil || !strings.Contains(string(log), "needs more memory than the 64 MiB") {
		t.Errorf("%v: the log says\n%s", err, log)
	}
	s = b.sh("b", takesMemory)
	s.Limits.Memory = 2 << 30
	b.start(s)
	if st := b.exited("b"); st.Exit.OutOfMemory || st.Exit.Code != 0 {
		t.Errorf("with enough memory: %v", st.Exit)
	}
}

// Where there are no control groups, each process has its limits.
func TestLimitsInEachMode(t *testing.T) {
	inEachMode(t, func(b *bench) {
		if os.Geteuid() != 0 {
			b.Skip("services of one user share their processes")
		}
		if err := os.Chmod(filepath.Dir(b.dir), 0o755); err != nil {
			b.Fatal(err)
		}
		s := b.sh("tasks", `i=0; while [ $i -lt 60 ]; do sleep 1000 & i=$((i+1)); done; echo all of them`)
		s.User, s.Limits.Tasks = &User{UID: 54321, GID: 54321}, 30
		b.start(s)
		if st := b.exited("tasks"); st.Exit.Code == 0 {
			b.Error("a service has more processes than it may")
		}
		s = b.sh("file", `head -c 3000000 /dev/zero > large; wc -c < large`)
		s.Limits.File = 1 << 20
		b.start(s)
		b.exited("file")
		if got := strings.Join(b.tail("file"), " "); !strings.Contains(got, "1048576") {
			b.Errorf("a file has %s bytes", got)
		}
		s = b.sh("memory", takesMemory)
		s.Limits.Memory = 64 << 20
		b.start(s)
		b.exited("memory")
		if got := strings.Join(b.tail("memory"), " "); strings.Contains(got, "100000000") {
			b.Errorf("a service has more memory than it may: %s", got)
		}
	})
}

// A service has a /tmp of its own, does not see the processes of others, and gains no rights by programs.
func TestViewOfAService(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	testkit.NeedNamespaces(t)
	if err := os.Chmod(filepath.Dir(b.dir), 0o755); err != nil {
		t.Fatal(err)
	}
	tmp := filepath.Join(b.dir, "tmp")
	if err := os.Mkdir(tmp, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(tmp, 54321, 54321); err != nil {
		t.Fatal(err)
	}
	mine := "of-" + filepath.Base(filepath.Dir(b.dir))
	s := b.sh("a", "echo x > /tmp/"+mine+" && ls /var/tmp | grep "+mine+"; grep NoNewPrivs /proc/self/status; ls -d /proc/1 /proc/$$; ls -d "+b.dir)
	s.User, s.Tmp = &User{UID: 54321, GID: 54321}, tmp
	b.start(s)
	b.exited("a")
	got := strings.Join(b.tail("a"), "\n")
	for _, want := range []string{mine, "NoNewPrivs:\t1", "/proc/", b.dir} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in %q", want, got)
		}
	}
	if strings.Contains(got, "\n/proc/1\n") {
		t.Errorf("it sees the processes of others: %q", got)
	}
	if _, err := os.Stat(filepath.Join("/tmp", mine)); err == nil {
		t.Error("its file is in everybody's /tmp")
	}
	if _, err := os.Stat(filepath.Join(tmp, mine)); err != nil {
		t.Error(err)
	}
}

func (b *bench) tail(id string) []string {
	b.Helper()
	lines, err := b.Tail(b.Context(), id, 100)
	if err != nil {
		b.Fatal(err)
	}
	return lines
}
