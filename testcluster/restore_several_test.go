//go:build linux

package testcluster

import (
	"path/filepath"
	"testing"
)

const threeStates = `
service "db" {
  type = "sqlite-database"
}
service "files" {
  type     = "fileset"
  settings = { stateDirs = "uploads" }
}
service "web" {
  type       = "process"
  depends_on = ["db", "files"]
  state {}
  update {
    steady = "1ms"
  }
  run {
    command = ["sleep", "1000000"]
    dir     = self.state
    env     = { ALL = "${self.state}/a ${dep.db.path}-a ${dep.files.path}/uploads/a" }
  }
  health {
    command = ["test", "-w", self.state]
  }
}
`

// TestRestoreSeveralImports_Long restores the states of one program in turn. Each restore takes snapshots of the others.
func TestRestoreSeveralImports_Long(t *testing.T) {
	n, dir := real(t, 1).Node(0), t.TempDir()
	eachFile := func(script string) {
		t.Helper()
		deployed(t, cli(t, n, "exec", "web", "--", "sh", "-ec", "for f in ${ALL:?}; do "+script+"; done"))
	}
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": threeStates}, nil)))
	eachFile("echo then >$f")
	for _, service := range []string{"db", "files", "web"} {
		archive := filepath.Join(dir, service+".tar")
		deployed(t, cli(t, n, "snapshot", service))
		deployed(t, cli(t, n, "snapshots", "export", service, "-o", archive))
		deployed(t, cli(t, n, "snapshots", "import", service, archive))
	}
	eachFile("echo now >$f")
	deployed(t, cli(t, n, "restore", "--yes"))
	eachFile("grep -H then $f; echo more >>$f")
}
