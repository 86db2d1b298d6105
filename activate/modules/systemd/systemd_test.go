package systemd

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestSystemd runs TestInside where systemd is the first process.
func TestSystemd(t *testing.T) {
	t.Parallel()
	others := testkit.Cgroup(t)
	said, err := testkit.Systemd(t, os.Args[0]+" -test.run='^TestInside$' -test.v")
	if err != nil || !strings.Contains(said, "--- PASS: TestInside") {
		t.Fatalf("%v\n%s", err, said)
	}
	if _, err := os.Stat(others.Name()); err != nil {
		t.Errorf("the test's systemd removed a control group that is not its own: %v", err)
	}
}

func write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestInside: units start, are seen, die and start anew; their sockets and timers lead; what fails leaves nothing; somebody's units are left alone.
func TestInside(t *testing.T) {
	if os.Getenv("INSIDE") == "" {
		t.Skip("TestSystemd runs it under a private systemd")
	}
	dir, ctx := t.TempDir(), t.Context()
	m := New(filepath.Join(dir, "marks"))
	service := func(name string, files map[string]string) activate.Instance {
		pkg := filepath.Join(dir, name)
		write(t, pkg, files)
		return activate.Instance{ID: "n1/" + name, Attempt: 1, Service: name, System: "shop", Type: Type, Package: pkg, LogDir: filepath.Join(dir, "logs"),
			StateDir: filepath.Join(dir, "state", name), Settings: map[string]string{"time": "1000"}, Spec: activate.Spec{MayBeRoot: true}}
	}
	see := func(want int) []activate.Running {
		t.Helper()
		all, err := m.Observe(ctx)
		if err != nil || len(all) != want {
			t.Fatalf("%d are seen, not %d: %v", len(all), want, err)
		}
		return all
	}
	web := service("web", map[string]string{"web.service": "[Service]\nExecStart=@package@/run @time@\n", "run": "#!/bin/sh\nexec sleep $1\n"})
	if err := m.Start(ctx, web); err != nil {
		t.Fatal(err)
	}
	first := see(1)[0]
	line, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(first.PID), "cmdline"))
	if err != nil || string(line) != "sleep\x001000\x00" || first.Exit != nil {
		t.Fatalf("pid %d is %q, %v", first.PID, line, err)
	}
	if err := m.Start(ctx, web); err != nil || see(1)[0].PID != first.PID {
		t.Errorf("started twice: %v", err)
	}
	if out, err := exec.Command("systemctl", "kill", "-s", "KILL", "web.service").CombinedOutput(); err != nil {
		t.Fatalf("%s %v", out, err)
	}
	for end := time.Now().Add(20 * time.Second); see(1)[0].Exit == nil; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("its death is not seen")
		}
	}
	web.Attempt++
	if err := m.Start(ctx, web); err != nil || see(1)[0].Exit != nil {
		t.Fatalf("it does not start again: %v", err)
	}
	timer := service("nightly", map[string]string{"etc/systemd/system/nightly.timer": "[Timer]\nOnActiveSec=1h\n", "etc/systemd/system/nightly.service": "[Service]\nType=oneshot\nExecStart=/bin/false\n"})
	if err := m.Start(ctx, timer); err != nil {
		t.Fatalf("a timer: %v", err)
	}
	see(2)
	broken := service("broken", map[string]string{"broken.service": "[Service]\nExecStart=/bin/false\n"})
	if err := m.Start(ctx, broken); err == nil || !strings.Contains(err.Error(), "unit broken.service has stopped: exit-code, exit status 1") {
		t.Errorf("a unit that fails: %v", err)
	}
	see(2)
	if err := m.Prepare(ctx, service("thief", map[string]string{"web.service": "[Service]\nExecStart=/bin/true\n"})); err == nil || !strings.Contains(err.Error(), "web.service already exists") {
		t.Errorf("a unit of another service: %v", err)
	}
	for _, in := range []activate.Instance{web, timer, web} {
		if err := m.Stop(ctx, in); err != nil {
			t.Fatal(err)
		}
	}
	see(0)
	if left, _ := os.ReadDir(unitDir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}
