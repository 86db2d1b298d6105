//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// says fails the test unless a command has ended with a code, and has written all of the texts.
func says(t *testing.T, r Result, code int, texts ...string) {
	t.Helper()
	ok := r.Code == code
	for _, text := range texts {
		ok = ok && strings.Contains(r.Stdout+r.Stderr, text)
	}
	if !ok {
		t.Errorf("want exit code %d and %q, got %d:\n%s%s", code, texts, r.Code, r.Stdout, r.Stderr)
	}
}

// TestRunByHand_Long: jobs with and without a schedule run once when a person asks, with that person's arguments, and their exit code is passed on.
func TestRunByHand_Long(t *testing.T) {
	c := real(t, 2)
	const job = `
service %q {
  type = "job"
  %s
  run {
    command        = ["sh", "-c", "echo . >> $STATE_DIRECTORY/runs; echo run $(wc -l < $STATE_DIRECTORY/runs) with $#; sleep $${2:-0}; echo over >&2; exit $${1:-0}", "sh"]
    start_deadline = "%s"
  }
}
`
	const rarely = `schedule = "0 3 29 2 *"`
	dir := writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(job+job+job, "migrate", "", "1m", "report", rarely, "1m", "brief", rarely, "2s") +
		`distribution { pin = { migrate = ["n1"], report = ["n1"] } }`}, nil)
	n := c.Node(1)
	deployed(t, n.DeployDir(dir))
	for name, runs := range map[string]int{"migrate": 1, "report": 0} {
		says(t, cli(t, n, "run", name, "--", "7"), 7, fmt.Sprintf("run %d with 1\n", runs+1), "over\n")
		says(t, cli(t, n, "run", name, "--", "9", "1.5"), 9, fmt.Sprintf("run %d with 2\n", runs+2), "over\n")
		r := cli(t, n, "run", name, "--", "0")
		if says(t, r, 0, fmt.Sprintf("run %d with 1\n", runs+3)); strings.Count(r.Stdout, " with ") != 1 || r.Stderr != "over\n" {
			t.Errorf("the output is not that of one run: %q, %q", r.Stdout, r.Stderr)
		}
	}
	says(t, cli(t, n, "deploy", "--yes", dir), 0, "Unchanged")
	says(t, cli(t, n, "run", "brief", "--", "0", "1000"), ExitFailed, "at its time limit of 2s")
	says(t, cli(t, n, "run", "reprot"), ExitFailed, `"report"`)
	deployed(t, cli(t, n, "run", "report", "--no-wait", "--", "0", "1000"))
	says(t, cli(t, n, "run", "report"), ExitFailed, "is already running")

	report := func(phase string) {
		t.Helper()
		Await(t, "report to be "+phase, smokeTimeout, func() error {
			s, err := n.Status()
			if !slices.ContainsFunc(s.Instances, func(i Instance) bool { return i.Service == "report" && i.Phase == phase }) {
				return fmt.Errorf("%s, %w", phases(s), err)
			}
			return nil
		})
	}
	report(phaseActive)
	c.Node(0).KillAgentAndKeeper() // the run that is cut off is not begun again
	c.Node(0).Revive()
	report(phaseSleeping)
	says(t, cli(t, n, "run", "report"), 0, "run 5 with 0\n")
}

// TestTemplatesOfAPackage: two services with one package find its templates filled with their own values, and the programs of the packages that they use.
func TestTemplatesOfAPackage(t *testing.T) {
	c := real(t, 1)
	const job = "service %q {\n type = \"job\"\n package = \"./app\"\n uses = [\"tools\"]\n run {\n command = [\"bin/start\"]\n %s\n }\n}\n"
	files := map[string]string{
		"services.hcl": fmt.Sprintf(job+job, "one", "", "two", `files = { more = "x" }`) + `
variable "version" { default = 24.10 }
service "tools" {
  type    = "package"
  package = "./tools"
  uses    = ["base"]
}
service "base" {
  type    = "package"
  package = "./base"
}`,
		"app/bin/start.tmpl":      "#!/bin/sh\necho on ${self.node}\nshow conf/app.conf $${0%/*}/../plain\n",
		"app/conf/app.conf.tmpl":  "${self.service} ${var.version} ${secret.key}\n",
		"app/plain":               "${stays}\n",
		"app/node_modules/x.tmpl": "${not ours",
		"tools/bin/show":          "#!/bin/sh\nexec print-files \"$@\"\n",
		"base/bin/print-files":    "#!/bin/sh\nexec cat \"$@\"\n",
		"key":                     "sesame",
	}
	n, dir := c.Node(0), writeModel(t, files, nil)
	deployed(t, cli(t, n, "secret", "set", "key", "--file", dir+"/key"))
	deployed(t, n.DeployDir(dir))
	for _, name := range []string{"one", "two"} {
		says(t, cli(t, n, "run", name), 0, "on n1\n"+name+" 24.10 sesame\n${stays}\n")
	}
	deployed(t, cli(t, n, "check"))
	files["app/page.tmpl"] = "<script>\n`${user}`</script>"
	says(t, cli(t, n, "plan", writeModel(t, files, nil)), ExitFailed, "app/page.tmpl:2", "templates = false")
}

// TestRunComesToItsEnd_Long: no snapshot, restore, deployment, new secret, move or drain cuts the run of a timed job short, or begins it again.
func TestRunComesToItsEnd_Long(t *testing.T) {
	c := real(t, 2)
	n := c.Node(0)
	model := func(version, node string) string {
		pin := ""
		if node != "" {
			pin = fmt.Sprintf("distribution { pin = { report = [%q] } }", node)
		}
		return writeModel(t, map[string]string{"key": version, "services.hcl": fmt.Sprintf(`
service "report" {
  type     = "job"
  schedule = "0 3 29 2 *"
  state { managed = true }
  run {
    command = ["sh", "-c", "cd $STATE_DIRECTORY; [ $# = 0 ] || exec cat runs; echo began $V >> runs; until rm go 2>&-; do sleep 0.1; done; echo ended >> runs", "sh"]
    env     = { V = %q, KEY = secret.key }
  }
}
%s`, version, pin)}, nil)
	}
	status := func(text string, gone ...string) {
		t.Helper()
		Await(t, text, smokeTimeout, func() error {
			if r := cli(t, n, "status", "--json"); !strings.Contains(r.Stdout, text) || slices.ContainsFunc(gone, func(s string) bool { return strings.Contains(r.Stdout, s) }) {
				return errors.New(r.Stdout)
			}
			return nil
		})
	}
	deployed(t, cli(t, n, "secret", "set", "key", "--file", model("1", "n1")+"/key"))
	deployed(t, n.DeployDir(model("1", "n1")))
	for _, change := range [][]string{{"deploy", "--yes", model("2", "n1")}, {"secret", "set", "key", "--file", model("2", "n1") + "/key"}, {"deploy", "--yes", model("3", "n2")},
		{"deploy", "--yes", model("4", "")}, {"drain", "--yes", "n2"}} {
		deployed(t, cli(t, n, "run", "report", "--no-wait"))
		status(`"active"`)
		deployed(t, cli(t, n, "snapshot", "report"))
		says(t, cli(t, n, "restore", "report", "--yes"), ExitFailed, "is a job that is running now")
		changed := make(chan Result, 1)
		go func() { changed <- cli(t, n, change...) }()
		status("the job's current run has to finish first")
		cli(t, n, "exec", "report", "--", "sh", "-c", "touch $STATE_DIRECTORY/go") // it may end together with the job
		deployed(t, <-changed)
		c.AwaitSettled(smokeTimeout, 1) // secret set does not wait until the former instance has ended and is saved
		status(`"sleeping"`, `"active"`, `"stopping"`)
	}
	says(t, cli(t, n, "run", "report", "--", "show"), 0, "began 1\nended\nbegan 2\nended\nbegan 2\nended\nbegan 3\nended\nbegan 4\nended\n")
	says(t, cli(t, n, "check", "--restore"), 0, "of report can be restored")
}
