package runner

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestProgramFindsItself(t *testing.T) {
	t.Parallel()
	dir, _ := state(t)
	readlink, err := Find("readlink")
	testkit.Check(t, err)
	link := filepath.Join(dir, "readlink")
	testkit.Check(t, os.Symlink(readlink, link))
	for _, program := range []string{readlink, link} {
		out, err := Output(t.Context(), Command{Program: program, Args: []string{"/proc/self/exe"}, User: nobody, View: &View{}})
		if err != nil || out != readlink+"\n" {
			t.Errorf("%s: %q, %v", program, out, err)
		}
	}
}

func TestProcHidesTheUsersOtherProcesses(t *testing.T) {
	t.Parallel()
	state(t)
	r, w := io.Pipe()
	wait, err := Start(t.Context(), Command{Program: "sh", Args: []string{"-c", "echo $$; exec sleep 1000"}, User: nobody, Stdout: w})
	testkit.Check(t, err)
	t.Cleanup(func() { _ = wait() })
	var pid int
	if _, err := fmt.Fscanln(r, &pid); err != nil {
		t.Fatal(err)
	}
	look := Command{Program: "ls", Args: []string{fmt.Sprintf("/proc/%d/root/var", pid)}, User: nobody}
	if err := Run(t.Context(), look); err != nil {
		t.Fatalf("without a view: %v", err)
	}
	look.View = &View{}
	if err := Run(t.Context(), look); err == nil {
		t.Error("another process leads out of the view")
	}
}

func TestIsolatedInBackground(t *testing.T) {
	t.Parallel()
	testkit.NeedNamespaces(t)
	own, err := os.Readlink("/proc/self/ns/net")
	testkit.Check(t, err)
	// A child that outlived the program would keep the output open, which is an error.
	out, err := Output(InBackground(t.Context()), Command{Program: "sh", Args: []string{"-c", "setsid sleep 1000 & nice; readlink /proc/self/ns/net"}, Isolated: true})
	if err != nil || !strings.HasPrefix(out, "10\nnet:") || strings.Contains(out, own) {
		t.Errorf("%q, %v", out, err)
	}
}

func TestHindered(t *testing.T) {
	t.Parallel()
	sh := func(script string) Command { return Command{Program: "sh", Args: []string{"-c", script}} }
	for _, c := range []Command{{Program: "absent"}, {Program: "/absent"}, sh("absent"), sh("kill -9 $$"), sh("/bin/echo x >/dev/full"),
		{Program: "sleep", Args: []string{"1000"}, Timeout: 100 * time.Millisecond}} {
		if err := Run(t.Context(), c); !Hindered(err) {
			t.Errorf("%s %q is blamed on its input: %v", c.Program, c.Args, err)
		}
	}
	if err := Run(t.Context(), sh("echo syntax error >&2; exit 3")); err == nil || Hindered(err) {
		t.Errorf("a refusal is blamed on the machine: %v", err)
	}
}

// TestProgramBehindSystemLink names /bin, which most distributions have as a link, as the directory of a program.
func TestProgramBehindSystemLink(t *testing.T) {
	t.Parallel()
	out, err := Output(t.Context(), Command{Program: "echo", Args: []string{"here"}, Dirs: []string{"/bin"}, View: &View{}})
	if err != nil || out != "here\n" {
		t.Errorf("%q, %v", out, err)
	}
}
