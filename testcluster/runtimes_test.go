//go:build linux

package testcluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// onlyRuntime leaves a machine no container runtime but the program $0.
const onlyRuntime = `mount -t tmpfs -o mode=755 runtime /usr/local/sbin
for other in /usr/local/bin/runc /usr/*bin/runc; do [ ! -e $other ] || [ $other -ef "$0" ] || mount --bind /dev/null $other; done
ln -s "$0" /usr/local/sbin/
"$0" --version`

const runtimeServices = `
  web:
    image: ./image.tar
    command: ["touch /tmp/ready; exec httpd -f -h /data"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    healthcheck: {test: "ls /tmp/ready", interval: 1s}
    mem_limit: 64m
  strict:
    image: ./image.tar
    command: ["test -t 1; exec sleep 9999"]
    user: app
    init: true
    tty: true
    read_only: true
    tmpfs: /data
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    sysctls: {kernel.msgmax: 999}
volumes: {data: }
`

// TestRuntimes_Long runs one project under each runtime. ISONOMIA_TEST_RUNTIMES names further programs, separated by spaces.
func TestRuntimes_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	programs := map[string]string{
		"Debian's runc": "/usr/*bin/runc", "newest runc": testkit.NewestRuntime("runc"),
		"Debian's crun": "/usr/bin/crun", "newest crun": testkit.NewestRuntime("crun"),
	}
	for _, program := range strings.Fields(os.Getenv("ISONOMIA_TEST_RUNTIMES")) {
		programs[program] = program
	}
	for name, pattern := range programs {
		t.Run(name, func(t *testing.T) {
			needs(t, pattern, "/bin/busybox", "/usr/bin/setfacl")
			found, _ := filepath.Glob(pattern)
			runsContainers(t, found[0])
		})
	}
}

func runsContainers(t *testing.T, runtime string) {
	n := real(t, 1).Node(0)
	version := n.Exec(t.Context(), "/bin/sh", "-ec", onlyRuntime, runtime)
	deployed(t, version)
	t.Log(strings.SplitN(version.Stdout, "\n", 2)[0])
	p := newComposeProject(t, n, "shop")
	deployed(t, p.up(runtimeServices))
	deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", `for used in /run/isonomia-containers/*/*/runtime; do [ $used -ef "$0" ]; done`, runtime))

	p.prints("web", `as-app "echo first > /data/page; suid-id -u"; stat -c %U /data/page`, "0 app")
	p.prints("strict", "id -u; suid-id -u; cat /proc/sys/kernel/msgmax; busybox wget -Y off -qO- http://web/page", "1000 1000 999 first")
	says(t, p.cli("exec", "web", "--", "sh", "-c", "exit 7"), 7)
	says(t, p.cli("exec", "web", "--", "absent"), 127, "not found")
	says(t, p.cli("exec", "web", "--", "unshare", "-U", "id"), 1, "not permitted")
	says(t, p.cli("run", "web", "--", "cat /data/page"), 0, "first")
	says(t, p.cli("exec", "-T", "-e", "HOME=/b", "-w", "/data", "web", "sh", "-c", "echo $HOME $PWD"), 0, "/b /data")
	says(t, p.cli("run", "--rm", "-e", "FILE=page", "-w", "/data", "web", "cat $FILE"), 0, "first")
	local := t.TempDir() + "/data"
	deployed(t, p.cli("cp", "-a", "web:/data", local))
	runHere(t, "sh", "-ec", `cd "$0"; echo granted > by-acl; chmod 600 by-acl; setfacl -m u:1000:r by-acl`, local)
	deployed(t, p.cli("cp", "-a", local, "web:/data/owned"))
	deployed(t, p.cli("cp", local, "web:/data/plain"))
	p.prints("web", "stat -c %U /data/owned/page /data/plain/page", "app root")

	deployed(t, p.cli("snapshot", "volume-data"))
	p.prints("web", "echo second > /data/page", "")
	deployed(t, p.cli("restore", "volume-data", "--yes"))
	n.Restart()
	Await(t, "the next agent", smokeTimeout, func() error { return p.cli("exec", "web", "--", "id").Failure() })
	p.prints("web", `cat /data/page; as-app "cat /data/owned/by-acl"`, "first granted")

	p.prints("web", "busybox rm /tmp/ready", "")
	Await(t, "the health check to fail", smokeTimeout, func() error {
		if said := p.cli("events").Stdout; !strings.Contains(said, "/tmp/ready") {
			return errors.New(said)
		}
		return nil
	})
}

func runtimesInUse(t *testing.T, n *Node) string {
	return n.Exec(t.Context(), "/bin/sh", "-c", "readlink /run/isonomia-containers/*/*/runtime").Stdout
}

// TestRuntimesAreTried_Long breaks and mends the runtimes of a node. Its agent and its doctor have a strict umask.
func TestRuntimesAreTried_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/usr/bin/crun", "/bin/busybox")
	t.Parallel()
	n := New(t, 1).Node(0)
	shell := func(script string) Result { return n.Exec(t.Context(), "/bin/sh", "-ec", script) }
	doctorSays := func(text string) {
		t.Helper()
		says(t, shell("umask 077; cd "+binDir+"; ./hostinit run $PWD/isonomia doctor --data "+dataDir+" | grep -A1 ' containers '"), 0, text)
	}
	// A doctor is killed while its runtime hangs.
	deployed(t, shell(`mount -t tmpfs -o mode=755 broken /usr/local/sbin; cd /usr/local/sbin
printf '#!/bin/sh\npkill -KILL -x isonomia; exec sleep 1d' >runc; chmod +x runc
! `+binDir+`/hostinit run `+binDir+`/isonomia doctor --data `+etcDir))
	deployed(t, shell(`cd /usr/local/sbin
printf '#!/bin/sh\necho out of order >&2; exit 1' >runc; printf '#!/bin/sh\n' >crun; chmod +x runc crun`))
	doctorSays("no containers can be created: /usr/local/sbin/runc fails: /usr/local/sbin/runc create: exit status 1: out of order; /usr/local/sbin/crun fails")
	n.Start(WithWrapper("/bin/sh", "-c", `umask 077; exec "$@"`, "sh"))
	p := newComposeProject(t, n, "shop")
	if r := p.up(runtimeServices); r.Code == ExitDone || !strings.Contains(r.Stdout+r.Stderr, "cannot run containers") {
		t.Fatalf("without a runtime that works: %+v", r)
	}

	for _, runtime := range []string{"crun", "runc"} {
		deployed(t, shell("rm /usr/local/sbin/"+runtime))
		doctorSays("run with " + runtime)
		Await(t, "the node to say so", smokeTimeout, func() error { return p.cli("plan", p.dir).Failure() })
		deployed(t, p.up(strings.ReplaceAll(runtimeServices, "exec ", ": "+runtime+"; exec ")))
		p.prints("web", `as-app "echo `+runtime+` > /data/page"; cat /data/page`, runtime)
		if used := runtimesInUse(t, n); strings.Count(used, "/"+runtime) != 2 {
			t.Errorf("want %s, but the containers run with %q", runtime, used)
		}
	}
	deployed(t, n.Deploy(Model{Services: []Service{{Name: "process"}}}))
	if left := shell("find /run/isonomia-containers /sys/fs/cgroup " + dataDir + " -name 'isonomia.try*' -o -name container-trial").Stdout; left != "" {
		t.Errorf("the trials have left %s", left)
	}
}
