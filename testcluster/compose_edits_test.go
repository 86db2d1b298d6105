//go:build linux

package testcluster

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// The service reads its configuration only when it starts.
const readsConfiguration = "  web: {image: ./image.tar, command: ['cat /conf/app.conf > /data/seen; [ $$(cat /data/seen) != broken ]; exec sleep 1d'], stop_signal: SIGKILL, " +
	"healthcheck: {test: 'cat /data/seen', retries: 1}, tmpfs: /data, deploy: {update_config: {monitor: 300ms}}, volumes: ['./conf:/conf', './notes.txt:/notes', './key:/key:ro', './key:/conf/sub/key:ro']}\n"

func TestComposeEditsReachTheService_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/bin/git")
	p := newComposeProject(t, real(t, 1).Node(0), "shop")
	shell := func(script string) { runHere(t, "sh", "-ec", `cd "$0"; `+script, p.dir) }
	sees := func(want string) { p.prints("web", "cat /data/seen; ls -A /conf", want) }
	shell(`git init -q; echo local.db > .gitignore; mkdir -p conf/.git; echo key > key; chmod 600 key; ln -s /etc/passwd conf/link
		for f in app.conf old.conf local.db .env; do echo first > conf/$f; done; chmod 640 conf/old.conf`)
	deployed(t, p.up(readsConfiguration))
	sees("first .env .git app.conf link local.db old.conf sub")
	p.prints("web", "stat -c '%a %u %F' /key /conf/old.conf /conf/link", "600 0 regular file 640 0 regular file 777 0 symbolic link")

	says(t, p.cli("cp", filepath.Join(p.dir, "key"), "web:/notes"), ExitFailed, "mounted by itself")

	// A restart in the checkout brings edits, and nothing else.
	restart := func() Result { return p.cli("restart", "-f", filepath.Join(p.dir, "compose.yaml"), "web") }
	shell("echo restarted > conf/app.conf; echo new > key; sed -i s/1d/x/ compose.yaml")
	deployed(t, restart())
	p.prints("web", "cat /data/seen /key", "restarted new")
	shell("echo broken > conf/app.conf")
	says(t, restart(), ExitRolledBack)
	shell("echo first > conf/app.conf")
	deployed(t, p.up(readsConfiguration))

	// Edits arrive while containers have changed no content. A checkout may lack what git ignores.
	p.prints("web", "chown 1000 /conf/app.conf; touch /conf/.env", "")
	shell("echo second > conf/app.conf; rm conf/link")
	says(t, p.up(readsConfiguration), 0, "./conf/app.conf", "./conf/link (deleted)")
	sees("second .env .git app.conf local.db old.conf sub")
	says(t, p.up(readsConfiguration), 0, "Unchanged")
	shell("echo broken > conf/app.conf")
	says(t, p.up(readsConfiguration), ExitRolledBack)
	Await(t, "the edit to be undone", smokeTimeout, func() error { return p.cli("exec", "web", "--", "grep", "second", "/conf/app.conf").Failure() })
	shell("echo second > conf/app.conf; rm conf/local.db")
	says(t, p.up(readsConfiguration), 0, "Unchanged")

	// Then they need a decision, which --yes is not. A file that is renamed right after its first change is data too.
	p.prints("web", "echo ann >> /notes; echo own > /conf/old.conf; echo own > /conf/history; echo kept > /own", "")
	says(t, p.up(strings.Replace(readsConfiguration, "./notes.txt", "./key", 1)), ExitFailed, "--abandon-volumes")
	shell("echo third > conf/app.conf; rm conf/old.conf; echo mine > conf/local.db")
	says(t, p.up(readsConfiguration), ExitFailed, "nothing was changed", "./conf/app.conf", "./conf/old.conf (a container has changed it too)", "--copy-edits")
	sees("second .env .git app.conf history local.db old.conf sub")
	deployed(t, p.up(readsConfiguration, "--copy-edits"))
	deployed(t, p.cli("rollback", "--yes"))
	p.prints("web", "cat /data/seen /conf/old.conf", "second own")
	says(t, p.up(readsConfiguration, "--copy-edits", "--json"), 0, `"copied_edits"`)
	sees("third .env .git app.conf history local.db sub")
	p.prints("web", "cat /own /notes /conf/local.db", "kept first ann first")
	saved := filepath.Join(t.TempDir(), "saved.tar")
	says(t, p.cli("snapshots", "export", "./conf", "--output", saved), 0)
	runHere(t, "sh", "-ec", `tar -xOf "$0" --wildcards '*old.conf' | grep -x own`, saved)
	says(t, p.up(readsConfiguration), 0, "Unchanged")

	deployed(t, p.cli("undeploy", "--yes"))
	shell("echo undeployed > conf/app.conf")
	deployed(t, p.up(readsConfiguration, "--copy-edits"))
	sees("undeployed .env .git app.conf history local.db sub")

	shell("echo forgotten > conf/app.conf; echo other > notes.txt")
	deployed(t, p.up(readsConfiguration, "--forget-edits"))
	says(t, p.up(readsConfiguration), 0, "Unchanged")
	deployed(t, p.up(strings.Replace(readsConfiguration, "1d", "2d", 1)))
	p.prints("web", "cat /data/seen /notes", "undeployed first ann")
}

// nginxArchive makes an archive of Debian's nginx, with a shell.
const nginxArchive = `cd "$0"; mkdir -p nginx/bin nginx/run nginx/var/log/nginx nginx/var/lib/nginx
cp -L --parents /etc/passwd /etc/group /usr/sbin/nginx /bin/busybox $(ldd /usr/sbin/nginx /bin/busybox | grep -o '/lib[^ ]*' | sort -u) nginx; ln -s busybox nginx/bin/sh
tar -C nginx --numeric-owner -cf layer.tar .; rm -r nginx
echo '{"config": {"Cmd": ["/usr/sbin/nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"}}' > config.json
tar -cf nginx.tar config.json manifest.json layer.tar`

func TestMountedConfigurationIsNoData_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/sbin/nginx")
	c := real(t, 3)
	p := newComposeProject(t, c.Node(0), "site")
	makeImage(t, nginxArchive, p.dir)
	deploy := func(answer string) {
		p.write("nginx.conf", fmt.Sprintf("events {} http { access_log off; server { listen 80; return 200 %s; } }\n", answer))
		deployed(t, p.up("  web: {image: ./nginx.tar, ports: ['8080:80'], deploy: {update_config: {monitor: 500ms}}, volumes: ['./nginx.conf:/etc/nginx/nginx.conf', './notes.txt:/notes']}\n"))
	}
	home := func() (found *Node) {
		Await(t, "nginx", smokeTimeout, func() error {
			status, err := c.Up()[0].API().Status(t.Context(), p.system, false)
			for _, in := range status.Instances {
				if in.Service == "web" && in.Phase == "active" && !in.Obsolete && c.NodeNamed(in.Node).agentAlive() {
					found = c.NodeNamed(in.Node)
					return nil
				}
			}
			return fmt.Errorf("%+v, %w", status.Instances, err)
		})
		return found
	}
	ask := func(n *Node) string {
		client := n.HTTP(smokeTimeout)
		defer client.CloseIdleConnections()
		resp, err := client.Get("http://" + n.Address().String() + ":8080/")
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return string(body)
	}
	deploy("one")
	first, answers, done := home(), map[string]int{}, make(chan struct{})
	var visitor sync.WaitGroup
	visitor.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); ; answers[ask(first)]++ {
			select {
			case <-done:
				return
			case <-tick:
			}
		}
	})
	deploy("two")
	close(done)
	if visitor.Wait(); len(answers) != 2 || answers["one"] == 0 || answers["two"] == 0 {
		t.Errorf("the answers during the update were %v", answers)
	}

	// A change that the node could not report any more is saved when it returns.
	first.KillAgent()
	says(t, first.Exec(t.Context(), "/bin/sh", "-ec", "echo late >> /run/node/data/state/site/file-notes-txt/live/notes.txt; sync"), 0)
	first.PowerOff()
	p.node = c.Up()[0]
	if got := ask(home()); got != "two" {
		t.Errorf("after the failover, the answer is %q", got)
	}
	first.PowerOn()
	Await(t, "the late change", smokeTimeout, func() error {
		if r := p.cli("status"); !strings.Contains(r.Stdout, "is saved as snapshot") {
			return fmt.Errorf("%s", r.Stdout)
		}
		return nil
	})
	t.Log(p.cli("status").Stdout, p.cli("snapshots").Stdout, p.cli("events").Stdout)
	says(t, p.cli("snapshots", "salvage", "./notes.txt"), 0, "notes.txt")
}

//ci:releases
func TestPrivateCopyOfARelease_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := released(t, release.Sixth)
	p := newComposeProject(t, c.Node(0), "shop")
	succeeded(t, os.Mkdir(filepath.Join(p.dir, "conf"), 0o755))
	p.write("conf/app.conf", "first\n")
	p.write("key", "key\n")
	deployed(t, p.up(readsConfiguration))
	p.prints("web", "echo ann >> /notes; echo kept > /own", "")

	upgradeFrom(t, c, release.Sixth, func(*Node) {})
	Await(t, "the upgrade to finish", smokeTimeout, func() error { return p.up(readsConfiguration).Failure() })
	p.prints("web", "cat /notes /own; echo bob >> /notes", "first ann kept")
	p.write("conf/app.conf", "second\n")
	deployed(t, p.up(strings.Replace(readsConfiguration, "1d", "2d", 1)))
	p.prints("web", "cat /notes /data/seen", "first ann bob second")
}
