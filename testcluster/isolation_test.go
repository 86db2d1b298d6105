//go:build linux

package testcluster

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// isolationImage makes $0/image.tar with busybox, the account app, and a set-uid id.
const isolationImage = `cd "$0"; mkdir -p files/bin files/etc files/data files/home/app
cp -L --parents /bin/busybox /bin/setpriv $(ldd /bin/busybox /bin/setpriv /bin/id | grep -o '/lib[^ ]*' | sort -u) files
for name in sh cat chown grep hostname httpd id ls sleep stat touch unshare; do ln -s busybox files/bin/$name; done
printf '#!/bin/sh\nexec /bin/setpriv --reuid 1000 --regid 1000 --clear-groups sh -c "$1"\n' > files/bin/as-app; chmod 755 files/bin/as-app
install -m 4755 /bin/id files/bin/suid-id
printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n' > files/etc/passwd
printf 'root:x:0:\napp:x:1000:\nstaff:x:50:app\n' > files/etc/group
chown 1000:1000 files/data files/home/app
tar -C files --numeric-owner -cf layer.tar .
echo '{"config": {"Entrypoint": ["sh", "-ec"], "Volumes": {"/data": {}}}}' > config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf image.tar config.json manifest.json layer.tar`

// makeImage runs a script like isolationImage.
func makeImage(t *testing.T, script, dir string, args ...string) {
	t.Helper()
	runHere(t, "sh", append([]string{"-ec", script, dir}, args...)...)
}

const isolationModel = `
service "store" {
  type      = "image"
  image     = "IMAGE"
  isolation = "ISOLATION"
  run {
    command = ["trap 'echo told to stop; exit' TERM; sleep 9999 & wait"]
    secrets = ["word"]
  }
  health { command = ["touch", "/data"] }
  state {
    freeze = true
    verify = ["grep", "first", "/data/notes"]
  }
}
service "strict" {
  type      = "image"
  image     = "IMAGE"
  isolation = "container"
  port "http" { to = 80 }
  on_demand {}
  run {
    command           = ["test -t 1; echo on a terminal with $(ulimit -n) files; exec httpd -f -h /etc"]
    user              = "app"
    groups            = ["44"]
    hostname          = "other"
    init              = true
    tty               = true
    read_only         = true
    tmpfs             = ["/run:size=1m"]
    ulimits           = { nofile = "100:200", memlock = -1 }
    sysctls           = { "kernel.msgmax" = 999 }
    drop_capabilities = ["ALL"]
    no_new_privileges = true
  }
}
service "task" {
  type      = "job"
  image     = "IMAGE"
  isolation = "container"
  resources { memory = "32MiB" }
  run { command = ["eval \"$1\"", "task"] }
}
distribution {
  pin = { store = ["NODE"], strict = ["n1"], task = ["n1"] }
}`

// TestIsolation_Long follows the data of an image from a process into a container, to another node, and back.
func TestIsolation_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	n, dir := c.Node(0), t.TempDir()
	makeImage(t, isolationImage, dir)
	deploy := func(isolation, node string) {
		t.Helper()
		text := strings.NewReplacer("IMAGE", "./image.tar", "ISOLATION", isolation, "NODE", node).Replace(isolationModel)
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": text}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")})))
	}
	in := func(service, script string) Result { return cli(t, n, "exec", service, "--", "sh", "-ec", script) }
	logged := func(service, text string) {
		t.Helper()
		Await(t, text, smokeTimeout, func() error {
			if r := cli(t, n, "logs", service); !strings.Contains(r.Stdout, text) {
				return fmt.Errorf("%s%s", r.Stdout, r.Stderr)
			}
			return nil
		})
	}
	deployed(t, cli(t, n, "secret", "set", "word", "--file", writeModel(t, map[string]string{"word": "sesame"}, nil)+"/word"))
	deploy("process", "n1")
	deployed(t, in("store", "echo first > /data/notes"))
	deploy("container", "n1")

	// Users, files and namespaces.
	says(t, in("store", `echo $(id -u) $(hostname) $HOME; grep -q 9999 /proc/1/cmdline; echo from a helper > /proc/1/fd/1; exit 7`), 7, "0 store /root")
	says(t, in("store", `as-app "echo second >> /data/notes && touch /tmp/x /home/app/x && cat $CREDENTIALS_DIRECTORY/word"`), 0, "sesame")
	says(t, in("store", `touch /data/of-root $STATE_DIRECTORY/own; echo "sees $(ls $STATE_DIRECTORY/../../..)."`), 0, "sees state.")
	says(t, in("store", "unshare -U id"), 1, "not permitted")
	says(t, cli(t, n, "exec", "store", "--", "absent"), 127, "not found")
	if st := new(syscall.Stat_t); syscall.Stat(n.DataDir()+"/state/default/store/data/of-root", st) != nil || st.Uid != 0x7FFE0000 {
		t.Errorf("on the node, a file of the container's root belongs to %d", st.Uid)
	}
	logged("store", "from a helper")

	// The attributes of run, in a container that a client wakes.
	awaitHostname(t, n, "strict", "other")
	logged("strict", "on a terminal with 100 files") // not by exec, where runc 1.1.5 may raise the soft limit: opencontainers/runc#4195
	Await(t, "strict to be active", smokeTimeout, func() error { return in("strict", "touch /run/x; grep strict /etc/hosts").Failure() })
	says(t, in("strict", `echo $(id -G) $(suid-id -u) $(ulimit -Hn) $(cat /proc/sys/kernel/msgmax); cat /proc/1/cmdline /proc/1/status; touch /home/app/x`), 1,
		"1000 44 50 1000 200 999", "/dev/init", "CapBnd:\t0000000000000000", "Read-only")

	says(t, cli(t, n, "run", "task", "--", `as-app "echo by name > /dev/stdout"; exit 9`), 9)
	logged("task", "by name")
	says(t, cli(t, n, "run", "task", "--", "x=x; while :; do x=$x$x; done"), 137, "memory")

	// A keeper that was upgraded keeps its containers, and starts others in which set-uid works.
	later := c.AddProgram(LaterBuild(t), "isonomia-later")
	for _, node := range c.Nodes() {
		node.Restart(WithProgram(later))
		awaitNewKeeper(t, node)
	}
	c.AwaitMembers(2)
	Await(t, "the same container", smokeTimeout, func() error { return in("store", "ls /tmp/x").Failure() })
	deploy("container", "n2")
	says(t, in("store", `echo $(hostname) $(stat -c %U /data/notes /data/of-root) $(as-app "suid-id -u"); cat /proc/1/status $STATE_DIRECTORY/own`), 0,
		"store app root 0", "NoNewPrivs:\t0")

	drillRemote(t, n)
	drilled(t, n, api.DrillPassed, "", "store")
	deploy("process", "n2")
	logged("store", "told to stop")
	says(t, in("store", "echo > /data/of-root; echo third >> /data/notes; cat /data/notes"), 0, "first\nsecond\nthird")

	awaitHostname(t, n, "strict", "other")
	n.KillAgentAndKeeper()
	Await(t, "the containers to end with their keeper", smokeTimeout, func() error {
		w, err := n.World()
		if slices.ContainsFunc(w.Processes, func(p Process) bool { return p.Service != "" }) {
			return fmt.Errorf("left: %v", w.Processes)
		}
		return err
	})
	n.Start(WithProgram(later))
	awaitHostname(t, n, "strict", "other")
}

// awaitHostname fetches /etc/hostname from a service's httpd.
func awaitHostname(t *testing.T, n *Node, service, want string) {
	t.Helper()
	Await(t, "an answer of "+service, smokeTimeout, func() error {
		s, err := n.Status()
		i := slices.IndexFunc(s.Instances, func(i Instance) bool { return i.Service == service })
		if err != nil || i < 0 {
			return fmt.Errorf("no instance: %w", err)
		}
		r, err := n.HTTP(smokeTimeout).Get(fmt.Sprintf("http://%s:%d/hostname", n.Address(), s.Instances[i].Ports["http"]))
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if got, _ := io.ReadAll(r.Body); string(got) != want+"\n" {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

// TestSlowRuntime_Long has an agent find a launch that its predecessor began.
func TestSlowRuntime_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	n, dir := real(t, 1).Node(0), t.TempDir()
	makeImage(t, isolationImage, dir)
	deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", `mount -t tmpfs slow /usr/local/sbin; cd /usr/local/sbin
printf '#!/bin/sh\ncase " $* " in *isonomia.try*) ;; *" create "*) echo >>$0.log; sleep 17 ;; esac\nexec %s "$@"\n' $(ls /usr/*bin/runc | head -1) >runc; chmod +x runc`))
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": `service "web" {
  type      = "image"
  image     = "./image.tar"
  isolation = "container"
  port "http" { to = 80 }
  run { command = ["trap exit TERM; httpd -f -h /etc & wait"] }
}`}, map[string]string{"image.tar": filepath.Join(dir, "image.tar")}), "--no-wait"))
	launches := func() Result { return n.Exec(t.Context(), "/bin/cat", "/usr/local/sbin/runc.log") }
	Await(t, "the launch", smokeTimeout, func() error { return launches().Failure() })
	n.KillAgent()
	n.Start()
	n.c.AwaitSettled(2*smokeTimeout, 1)
	if count := len(launches().Stdout); count != 1 {
		t.Errorf("%d launches", count)
	}
}
