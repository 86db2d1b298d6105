package testcluster

import (
	"regexp"
	"strings"
	"testing"
)

// TestHostPathsBecomeVolumes_Long: a project gets its permissions by the printed command, switches to volumes while it writes, and leaves its node.
func TestHostPathsBecomeVolumes_Long(t *testing.T) {
	c := real(t, 2)
	n1, n2 := c.Node(0), c.Node(1)
	p := newAccessProject(t, n1, "shop")
	onNode := func(script string) Result { return n2.Exec(t.Context(), "/bin/sh", "-ec", script) }
	deployed(t, onNode("mkdir -p /tmp/site/data/inner; echo green > /tmp/site/app.conf; echo kept > /tmp/site/data/inner/key; chown -R 1000 /tmp/site/data; chmod 700 /tmp/site/data"))
	services := func(node, script string) string {
		return accessService("app", node, script, "user: app, volumes: ['/tmp/site/data:/data', '/tmp/site/app.conf:/etc/app.conf:ro']") +
			accessService("reader", node, "exec sleep 1d", "volumes: ['/tmp/site/data/inner:/mnt:ro']")
	}
	const counts = "n=$(cat /data/count 2>/dev/null | grep -c . || true); while :; do n=$((n+1)); echo $n >> /data/count; sleep 0.02; done"
	const below = "x-isonomia: {volumes_below: [/tmp/site]}\n"

	says(t, p.up(services("n1", counts)+below), ExitFailed, "isonomia node allow n2 --allow-owners /tmp/site/", "--start-empty")
	refused := p.up(services("n2", counts))
	says(t, refused, ExitFailed, "x-isonomia: {volumes_below: [/tmp/site/data]}")
	command := strings.Fields(regexp.MustCompile(`isonomia node allow [\w ./-]*`).FindString(refused.Stdout + refused.Stderr))
	says(t, n2.CLI(t.Context(), command[1:]...), 0, "--allow-owners /tmp/site/data", "--allow-path /tmp/site/app.conf")
	deployed(t, p.up(services("n2", counts)))
	n2.Restart()
	says(t, n2.CLI(t.Context(), "node", "allow", "--remove", "--allow-owners", "/tmp/site/data"), 0, "shop/app is not stopped, but cannot start again")
	says(t, p.up(services("n2", counts)+below), ExitFailed, "isonomia node allow n2 --allow-owners /tmp/site/data")
	deployed(t, n2.CLI(t.Context(), command[1:]...))

	says(t, p.up(services("n2", "exit 1")+below), ExitRolledBack, "the cluster first stops app")
	p.prints("app", "echo later > /data/inner/new; cat /data/inner/new", "later")
	says(t, p.up(services("n1", counts)+below), 0, "the cluster first stops app")
	written := strings.TrimSpace(onNode("tail -n 1 /tmp/site/data/count").Stdout)
	p.prints("app", "grep -nx "+written+" /data/count; stat -c %u:%a /data; cat /etc/app.conf", written+":"+written+" 1000:700 green")
	p.prints("reader", "cat /mnt/key /mnt/new", "kept later")

	outer := accessService("outer", "n1", "exec sleep 1d", "volumes: ['/tmp/site:/mnt:ro']")
	deployed(t, p.up(services("n1", counts)+outer+below, "--start-empty"))
	p.prints("outer", "cat /mnt/app.conf /mnt/data/inner/new", "green later")
	deployed(t, p.up(services("n1", counts)+below))

	says(t, p.up(services("n2", counts)), ExitFailed, "volumes_below", "--abandon-volumes")
	deployed(t, p.up(services("n2", counts), "--abandon-volumes"))
	p.prints("app", "echo newest > /data/inner/new; cat /data/inner/new", "newest")
	says(t, p.cli("rollback", "--yes"), ExitFailed, "would get a volume without that data")
	deployed(t, p.up(services("n2", counts)+below))
	p.prints("reader", "cat /mnt/new", "newest")
}
