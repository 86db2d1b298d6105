//go:build linux

package testcluster

import (
	"strings"
	"testing"
)

// leftByDocker makes the data of a project, a named volume, and a docker that tells of it.
const leftByDocker = `mkdir -p data seed; echo Monday > data/orders; chown 1000 data/orders; chmod 640 data/orders; ln data/orders data/again
echo k > data/key; chmod 600 data/key; touch -d @1600000000 data/key; echo secret > data/.env; echo s > seed/file
tar -C data -czf old.tgz orders; head -c 100 old.tgz > cut.tgz
mkdir -m 700 shop_db; echo rows > shop_db/table; chown -R 999:999 shop_db
echo '#!/bin/sh
case $1 in volume) realpath -e "$5";; ps) echo $RUNNING;; esac' > docker; chmod +x docker`

func TestComposeDataMoveIn_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	p := newComposeProject(t, c.Node(0), "shop")
	services := composeService("app", "nodes: n2", `volumes: ["./data:/old", "db:/db"]`) +
		composeService("user", "nodes: n1", `user: "1000", volumes: ["./seed:/seed", "theirs:/theirs"]`)
	const volumes = "volumes: {db: {}, theirs: {external: true}}\n"
	broken := "  broken: {image: ./image.tar, command: ['exit 1'], restart: on-failure, tmpfs: /data, depends_on: [app], x-isonomia: {start_deadline: 2s}}\n"
	p.write("compose.yaml", "name: shop\nservices:\n"+services+volumes)
	p.write("broken.yaml", "services:\n"+broken)
	in := func(script string) Result {
		args := []string{"-ec", `cd "$1"; PATH=$1:$PATH; isonomia() { "$0" "$@"; }; ` + script, p.node.program, p.dir}
		return p.node.machine.run(t.Context(), []space{spaceNet, spaceUTS}, "/bin/sh", args, []string{"ISONOMIA_NODE=" + p.node.Socket()})
	}
	deployed(t, in(leftByDocker))

	says(t, in("isonomia deploy -y"), ExitFailed, "Docker's volume theirs", "--import theirs=PATH")
	says(t, in("isonomia plan --import volume-theirs=old.tgz"), 0, "in shop_db", "--from-docker", "starts with the imported data")
	says(t, in("isonomia deploy -y --start-empty --import volume-theirs=cut.tgz"), ExitFailed, "import cut.tgz")
	for _, command := range []string{"deploy -y", "up"} {
		says(t, in("isonomia "+command+" --import volume-theirs=old.tgz"), ExitUsage, "in shop_db", "--from-docker", "--start-empty")
	}
	const moveIn = "isonomia deploy -y --from-docker --import volume-theirs=old.tgz"
	says(t, in("export RUNNING=shop-app-1; "+moveIn), ExitFailed, "Docker runs shop-app-1")
	says(t, in(moveIn+" 3>>data/orders"), ExitFailed, "./data", "being written")
	says(t, in(moveIn+" -f compose.yaml -f broken.yaml"), ExitRolledBack)
	says(t, in("echo Friday >> data/orders; "+moveIn), 0, "its previous data is kept as a snapshot")
	p.prints("app", "cd /old; busybox ls -A; cat orders /db/table; busybox stat -c %a:%u:%h orders /db/table; busybox stat -c %a:%u:%Y key",
		".env again key orders Monday Friday rows 640:1000:2 644:999:1 600:0:1600000000")
	p.prints("user", "echo mine >> /seed/file; : > /theirs/new; cat /seed/file /theirs/orders", "s mine Monday")

	says(t, in(moveIn), ExitFailed, "nothing was imported", "volume theirs")
	says(t, in("isonomia up --from-docker"), ExitFailed, "nothing was imported", "volume db")
	says(t, in("isonomia undeploy -y --system shop user dir-seed; isonomia deploy -y"), 0, "starts with its existing data on n1")
	p.prints("user", "cat /seed/file", "s mine")

	p.write("compose.yaml", "name: shop\nservices:\n"+services+composeService("later", "", `volumes: ["added:/added"]`)+strings.Replace(volumes, "{db", "{added: {}, db", 1))
	says(t, in("mkdir shop_added; echo more > shop_added/file; isonomia up"), ExitUsage, "in shop_added")
	deployed(t, in("isonomia up --from-docker"))
	p.prints("later", "cat /added/file", "more")
}
