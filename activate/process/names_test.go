package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// withOwnEtc runs the test again with an empty /etc and no network, and reports whether this is that run.
func withOwnEtc(t *testing.T) bool {
	const inside = "ISONOMIA_TEST_OWN_ETC"
	if os.Getenv(inside) != "" {
		testkit.Check(t, syscall.Mount("tmpfs", "/etc", "tmpfs", 0, "mode=0755"))
		return true
	}
	testkit.NeedOverlays(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), inside+"=1"), &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

func (r *rig) succeed(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) setNames(services ...string) {
	var names []routing.Name
	for _, service := range services {
		full := state.FullName("shop", service)
		names = append(names, routing.Name{Address: state.VirtualAddress(full), System: "shop", Full: full, Short: []string{service}})
	}
	r.succeed(hosts.Write(r.dir, names))
}

// startInShop returns the pid of the instance, once the command succeeds beside it.
func (r *rig) startInShop(in activate.Instance, health ...string) (pid int) {
	r.Helper()
	in.System, in.Spec.Health = "shop", &activate.Health{Command: health}
	r.mustStart(in)
	for _, p := range r.observed() {
		if p.ID == in.ID {
			pid = p.PID
		}
	}
	return pid
}

func TestNamesInEtcHosts(t *testing.T) {
	t.Parallel()
	if !withOwnEtc(t) {
		return
	}
	write := func(path, text string) error { return os.WriteFile(path, []byte(text+"\n"), 0o644) }
	r := newRig(t)
	r.succeed(write("/etc/passwd", "root:x:0:0::/:\nwww:x:54320:54320::/:"), write(hosts.Path, "127.0.0.1 localhost"),
		write(hosts.NSSwitchPath, "hosts: dns [UNAVAIL=return] files"))
	r.setNames("db")
	var processes []int
	for _, tmp := range []string{state.TmpPrivate, state.TmpShared} {
		in := r.instance(tmp, "sleep", "1000")
		in.Spec.User, in.Spec.Launch.Tmp = "www", tmp
		processes = append(processes, r.startInShop(in, "sh", "-c", "getent hosts db && ! [ -w /etc/hosts ]"))
	}
	r.startInShop(r.instance("root", "sleep", "1000"), "sh", "-c", "! grep db /etc/hosts")
	box := r.inImage("box")
	box.Spec.Ports, box.Spec.Floating, box.Spec.Launch.Own = nil, false, ""
	inImage := fmt.Sprintf("/proc/%d/root/etc/hosts", r.startInShop(box, "look", "nothing", "/"))
	given, err := os.ReadFile(inImage)
	r.succeed(err, write(inImage, string(given)+"10.9.9.9 own"))

	allFind := func(name string) {
		t.Helper()
		r.await(name, func() string {
			for _, pid := range processes {
				if said, code, err := (Beside{Argv: []string{"getent", "hosts", "db", name}}).Ask(t.Context(), pid); code != 0 || err != nil {
					return fmt.Sprint(said, err)
				}
			}
			if text, err := os.ReadFile(inImage); !strings.Contains(string(text), " "+name+"\n") || !strings.Contains(string(text), " own\n") {
				return fmt.Sprint("the image has ", string(text), err)
			}
			return ""
		})
	}
	r.setNames("db", "later")
	allFind("later")
	r.succeed(write(hosts.Path, "10.0.0.1 edited"))
	allFind("edited")
	r.succeed(write("/etc/new", "10.0.0.1 renamed"), os.Rename("/etc/new", hosts.Path))
	allFind("renamed")
	target := filepath.Join(r.dir, "target")
	r.succeed(write(target, "10.0.0.1 linked"), os.Symlink(target, "/etc/new"), os.Rename("/etc/new", hosts.Path))
	allFind("linked")
	r.succeed(write(target+".new", "10.0.0.1 behind"), os.Rename(target+".new", target))
	allFind("behind")
	if text, _ := os.ReadFile(hosts.Path); string(text) != "10.0.0.1 behind\n" {
		t.Errorf("the machine has %q", text)
	}
	if info, err := os.Stat(inImage); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != box.Spec.UID {
		t.Errorf("the image no longer owns its file: %v", err)
	}
}
