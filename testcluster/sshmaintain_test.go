package testcluster

import (
	"fmt"
	"io"
)

const diaryModel = `
service "diary" {
  type = "process"
  state {}
  run {
    command = ["sh", "-c", "echo $ISONOMIA_NODE >>$STATE_DIRECTORY/starts; exec sleep 4321"]
    secrets = ["word"]
  }
}
`

// uninstalls takes away the worker edge with a service's data, and then the last node, m1.
func (l *sshLab) uninstalls() {
	const starts = "/var/lib/isonomia/state/default/diary/starts"
	const nothingRuns = `! { pgrep -af '[i]sonomia.* (agent|keeper|proxy)|sleep 432[1]'; find /run/ison?mia-*/ -type f; ls /usr/local/bin/ison?mia /etc/systemd/system/ison?mia*; } 2>/dev/null | grep .`
	model := writeModel(l.t, map[string]string{"services.hcl": diaryModel, "word": "hush"}, nil)
	l.isonomia(0, "secret set word --file "+model+"/word")
	l.isonomia(0, "drain m1 --yes")
	l.isonomia(0, "deploy --yes "+model)
	l.isonomia(0, "drain m1 --undo")

	l.isonomia(2, "node uninstall edge", "--yes")
	l.isonomia(0, "node uninstall edge --delete-data --dry-run", "diary", "Nothing was changed")
	l.isonomia(0, "node uninstall edge --yes", "The node's data stays")
	l.on("m2", nothingRuns)
	l.on("m2", "test -e /var/lib/isonomia/node.key")
	l.isonomia(0, "node list", "left")
	l.await("m1", "xargs <"+starts+" | grep 'edge m1'")

	l.isonomia(0, "node uninstall m1 --yes", "the last node")
	l.on("m1", nothingRuns)
	l.on("m1", "echo off >>"+starts)
	l.isonomia(0, "node add m1")
	l.await("m1", "xargs <"+starts+" | grep 'edge m1.* off m1'")

	l.on("m1", "mkdir /var/lib/isonomia/nas; mount -t tmpfs none /var/lib/isonomia/nas")
	l.isonomia(1, "node uninstall m1 --yes --delete-data", "no machine was changed", "is mounted at")
	l.on("m1", "umount /var/lib/isonomia/nas")
	l.isonomia(0, "node uninstall edge --yes --delete-data")
	l.isonomia(0, "node uninstall m1 --yes --delete-data")
	l.untouched(l.names...)
}

// ownMirror takes a machine's container runtime away, and gives its apt a mirror with that and a package greeter.
const ownMirror = `
mkdir -p /etc/apt/apt.conf.d /etc/apt/preferences.d /var/lib/apt/lists/partial /var/cache/apt/archives/partial /var/log/apt /var/mirror
cd /var/mirror
for name in runc greeter; do
	mkdir -p $name/DEBIAN $name/usr/sbin
	cp /usr/sbin/$name $name/usr/sbin || cp /bin/true $name/usr/sbin/$name
	printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: b\n' $name | tee $name/DEBIAN/control >>Packages
	dpkg-deb -Znone -b $name
	printf 'Filename: ./%s.deb\nSize: %s\nSHA256: %s\n\n' $name $(stat -c %s $name.deb) $(sha256sum <$name.deb | cut -c1-64) >>Packages
done
rm -f /usr/sbin/runc /usr/bin/runc /usr/bin/crun
echo 'deb [trusted=yes] file:/var/mirror ./' >/etc/apt/sources.list
`

// packages has apt install what is offered and what is named. Then it uninstalls the deb, whose agent is off.
func (l *sshLab) packages() {
	l.on("m1", ownMirror)
	add := "node add one=m1 --from " + l.dist("0.1.0-dev", "deb")
	l.isonomia(2, add+" --install greeter-", "not the name of a package")
	l.isonomia(0, add+" --containers --dry-run", "planned: packages, install")
	l.isonomia(1, add+" --install greeter,absent", "Unable to locate package absent")
	l.untouched("m1")
	answer := func(text string, code int, line string) {
		person, terminal, err := openTerminal()
		l.check(err)
		defer person.Close()
		defer terminal.Close()
		var screen boundedBuffer
		go io.Copy(&screen, person)
		defer func() { l.t.Log(screen.String()) }()
		cmd := l.command(line)
		cmd.Stdin, cmd.Stderr = terminal, terminal
		fmt.Fprintln(person, text)
		l.expect(cmd, code)()
	}
	allow := l.beforeAgent("m1", "false") // so that the machine stays new
	answer("n", 1, add)
	l.on("m1", "test ! -e /usr/sbin/runc")
	allow()
	answer("y", 0, add)
	l.isonomia(0, "node add one --install greeter")
	l.on("m1", "runc --version; greeter")

	model := writeModel(l.t, map[string]string{"services.hcl": diaryModel, "word": "hush"}, nil)
	l.isonomia(0, "secret set word --file "+model+"/word")
	l.isonomia(0, "deploy --yes "+model)
	l.on("m1", "systemctl stop isonomia")
	l.isonomia(1, "node uninstall m1 --yes", "cannot reach from here")
	l.on("m1", "systemctl disable isonomia; pgrep -x sleep")
	l.isonomia(0, "node uninstall m1 --yes --delete-data")
	l.on("m1", "! { pgrep -x sleep; find /run/isonomia-*/ -type f; } | grep .")
	l.untouched("m1")
}
