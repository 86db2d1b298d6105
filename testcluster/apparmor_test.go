//go:build linux

package testcluster

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// loadBusyboxProfile loads a profile that, like Ubuntu's for Mosquitto, keeps a program from reading the files of its image.
const loadBusyboxProfile = `echo 'profile strict /bin/busybox flags=(attach_disconnected) {
  file, network, signal, capability,
  deny /etc/group r,
}' | apparmor_parser --replace --skip-cache`

// profileServices fail at their start or in their health check if busybox has that profile.
const profileServices = `
  admin:
    image: ./image.tar
    command: ["cat /etc/group; exec sleep 9999"]
    healthcheck: {test: "cat /etc/group", interval: 5s}
    cap_add: [SYS_ADMIN]
    stop_signal: SIGKILL
  strict:
    image: ./image.tar
    command: ["cat /etc/group; trap 'echo told to stop; exit' TERM; sleep 9999 & wait"]
    user: app
    security_opt: ["no-new-privileges:true"]
`

// profileModel has an image without isolation, and a program of the machine that starts afterwards.
const profileModel = `
service "plain" {
  type  = "image"
  image = "./image.tar"
  run { command = ["cat /etc/group; exec sleep 7777"] }
  health { command = ["cat", "/etc/group"] }
}
service "native" {
  type       = "process"
  depends_on = ["plain"]
  run { command = ["/bin/sleep", "8888"] }
}`

// TestImagesHaveTheirOwnAppArmorProfile runs images on Debian 13, where a profile of the machine names their program.
//
//soak:kernel
func TestImagesHaveTheirOwnAppArmorProfile(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "")
	needs(t, "/bin/busybox")
	n := Start(t, 1, WithGuests(1, 1024)).Node(0)
	shell := func(script string) Result { return n.Exec(t.Context(), "/bin/sh", "-ec", script) }
	const doctor = binDir + "/isonomia doctor --data " + dataDir + " | grep ' apparmor '"
	const profiles = "cat /proc/1/attr/current /proc/self/attr/current; grep -c staff /etc/group"
	const ownProfiles = "isonomia-image (complain) isonomia-image (complain) 1"

	// Without the parser a container runs, but under the machine's profile.
	deployed(t, shell(loadBusyboxProfile+"; mv /usr/sbin/apparmor_parser /root"))
	first := newComposeProject(t, n, "first")
	deployed(t, first.up(`  old: {image: ./image.tar, command: ["exec sleep 9999"], stop_signal: SIGKILL}`))
	says(t, first.cli("exec", "old", "--", "cat", "/proc/1/attr/current", "/etc/group"), 1, "strict (enforce)", "Permission denied")
	says(t, shell(doctor), 0, "cannot be loaded: apparmor_parser is not installed")
	deployed(t, shell("mv /root/apparmor_parser /usr/sbin"))

	for _, runtime := range []string{"runc", "crun"} {
		p := newComposeProject(t, n, runtime)
		deployed(t, p.up(profileServices))
		says(t, shell("readlink /run/isonomia-containers/*/*/runtime | grep -c "+runtime), 0, map[string]string{"runc": "3", "crun": "2"}[runtime])
		p.prints("strict", profiles, ownProfiles)
		p.prints("admin", profiles+"; busybox mount -t tmpfs none /home; unshare -Urm busybox mount -t tmpfs none /etc", ownProfiles)
		deployed(t, p.cli("stop", "strict"))
		says(t, p.cli("logs", "strict"), 0, "told to stop")
		deployed(t, shell("ln -sf /bin/false /usr/local/sbin/runc"))
	}
	says(t, shell(doctor), 0, "get an AppArmor profile of their own")
	first.prints("old", "cat /proc/1/attr/current", "strict (enforce)") // it keeps its profile, and exec still works

	plain := newComposeProject(t, n, "plain")
	deployed(t, plain.deploy(profileModel, "--system", plain.system))
	plain.prints("plain", "grep -c staff /etc/group", "1")
	labels := shell("for seconds in 7777 8888; do cat /proc/$(pgrep -f \"^[/a-z]*sleep $seconds\")/attr/current; done")
	if got := strings.Join(strings.Fields(labels.Stdout), " "); got != "isonomia-image (complain) unconfined" {
		t.Errorf("the profiles of an image and of a later process: %+v", labels)
	}

	// A change of profile clears PDEATHSIG, but the image must still die with the keeper.
	n.KillAgent()
	deployed(t, shell(`kill -KILL $(ps -o ppid= -p $(pgrep -fx "sleep 7777"))`))
	Await(t, "the image to die with the keeper", guestBootTimeout, func() error { return shell(`! pgrep -fx "sleep 7777"`).Failure() })
}
