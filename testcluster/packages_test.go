//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const packagesModel = `
service "words" {
  type    = "package"
  package = "./words"
}

service "tools" {
  type    = "package"
  package = "./tools"
  build {
    command = ["sh", "-c", "mkdir $out/bin; { echo '#!/bin/sh'; echo echo built with $(cat ${package.words}/greeting); } > $out/bin/hello; chmod 755 $out/bin/hello"]
  }
}

service "runtime" {
  type    = "package"
  package = "./runtime"
}

service "web" {
  type = "process"
  port "http" {}
  run {
    command = ["${package.runtime}/bin/testservice"]
    env     = { HOST = self.host, PORT = self.port.http, VERSION = %q, WORDS = "${package.words}/greeting" }
  }
  health {
    command = ["cat", "${package.words}/greeting"]
  }
}
`

// TestPackages_Long: one package is there for people on every node, built with another one. Two are only where a service uses them. Who uses a package gets the
// next version of it, and finds it on another node.
func TestPackages_Long(t *testing.T) {
	c := real(t, 3)
	model := func(greeting string) string {
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(packagesModel, greeting), "words/greeting": greeting + "\n", "tools/README": "", "runtime/README": ""},
			map[string]string{"runtime/bin/testservice": TestService(t)})
	}
	hello := func(greeting string) {
		t.Helper()
		for _, n := range c.Up() { // as somebody who is not root
			r := n.Exec(t.Context(), "/usr/bin/setpriv", "--reuid=33", "--regid=33", "--clear-groups", "/run/node/data/installed/default/tools/bin/hello")
			if r.Failure() != nil || r.Stdout != "built with "+greeting+"\n" {
				t.Errorf("%s: %q, %v", n.Name, r.Stdout, r.Failure())
			}
		}
	}
	deployed(t, c.Node(0).DeployDir(model("first")))
	settledAnswers(t, c, 1, "first")
	hello("first")
	says(t, cli(t, c.Node(0), "exec", "tools", "--", "id"), ExitUsage, "no program to enter")
	says(t, cli(t, c.Node(0), "cp", "tools:/etc/passwd", "-"), ExitUsage, "no program to enter")
	s, err := c.Node(0).Status()
	if err != nil || len(s.Instances) != 4 {
		t.Fatalf("%s, %v", phases(s), err)
	}
	var home *Node
	for _, i := range s.Instances {
		if i.Service == "web" {
			home = c.NodeNamed(i.Node)
		}
	}
	runtimes := func(n *Node) []string {
		all, _ := filepath.Glob(filepath.Join(n.DataDir(), "packages/*/bin/testservice"))
		return all
	}
	for _, n := range c.Nodes() {
		if got := runtimes(n); len(got) != 0 != (n == home) {
			t.Errorf("%s has %q, and web is on %s", n.Name, got, home.Name)
		}
	}
	if r := home.Exec(t.Context(), "/usr/bin/setpriv", "--reuid=33", "--regid=33", "--clear-groups", "ls", strings.Replace(filepath.Dir(runtimes(home)[0]), home.DataDir(), "/run/node/data", 1)); r.Code == 0 {
		t.Errorf("everybody reads what only web uses: %s", r.Stdout)
	}

	r := home.CLI(t.Context(), "deploy", "--yes", model("second"))
	deployed(t, r)
	if !strings.Contains(r.Stdout+r.Stderr, "the package words, which the service uses, changed") {
		t.Errorf("the plan does not say why web restarts:\n%s", r.Stdout)
	}
	settledAnswers(t, c, 2, "second")
	hello("second")

	home.PowerOff()
	Await(t, "web on another node", smokeTimeout, func() error {
		s, err := c.Up()[0].Status()
		if err != nil {
			return err
		}
		for _, i := range s.Instances {
			if i.Service == "web" && i.Node != home.Name && i.Phase == phaseActive {
				return nil
			}
		}
		return errors.New(phases(s))
	})
	home.PowerOn()
	c.AwaitMembers(3)
	deployed(t, c.Node(0).CLI(t.Context(), "undeploy", "--yes"))
	for _, n := range c.Nodes() {
		if _, err := os.Lstat(filepath.Join(n.DataDir(), "installed/default/tools")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s still shows the files: %v", n.Name, err)
		}
	}
}

// TestBuildElsewhere_Long: a package is built by a node of each kind of machine, also by a worker, and runs there only. Without a node of the kind that the model names, the error
// says which there are.
func TestBuildElsewhere_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	t.Run("manager", func(t *testing.T) { buildElsewhere(t, false) })
	t.Run("worker", func(t *testing.T) { buildElsewhere(t, true) })
}

func buildElsewhere(t *testing.T, byWorker bool) {
	c := New(t, 2)
	c.Node(0).Start()
	arm := WithArgs("--attribute", "arch=arm64") // it says so
	if byWorker {
		startWorker(t, c.Node(1), c.Node(0), arm)
	} else {
		c.Node(1).Start(arm)
	}
	c.AwaitMembers(2)
	model := func(pkg string) string {
		return writeModel(t, map[string]string{"web/README": "", "services.hcl": fmt.Sprintf(`
service "web" {
  type      = "process"
  instances = "all"
  package   = %s
  build {
    command = ["sh", "-c", "uname -n > $out/host"]
  }
  run {
    command = ["sh", "-c", "cat host; exec sleep 1000"]
  }
}
`, pkg)}, nil)
	}
	deployed(t, c.Node(0).DeployDir(model(`"./web"`)))
	c.AwaitSettled(smokeTimeout, 1)
	for _, n := range c.Nodes() {
		if r := c.Node(0).CLI(t.Context(), "exec", "web@"+n.Name, "--", "cat", "host"); strings.TrimSpace(r.Stdout) != n.Name {
			t.Errorf("what runs on %s was built on %q: %v", n.Name, r.Stdout, r.Failure())
		}
	}
	r := c.Node(0).CLI(t.Context(), "deploy", "--yes", model(`{ "linux/riscv64" = "./web" }`))
	if r.Code != ExitFailed || !strings.Contains(r.Stderr, "no node has that platform: the cluster has linux/amd64 and linux/arm64") {
		t.Errorf("%d: %s", r.Code, r.Stderr)
	}
}
