//go:build linux

package testcluster

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A project without settings runs on one node, and gets a second copy of its data, from which another node takes over.
func TestNewProjectOutlivesItsMachine_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 3)
	services := composeService("web", "", `volumes: ["uploads:/kept"]`) + composeService("db", "", `volumes: ["/kept"]`) + "volumes: {uploads: }\n"
	shop := newComposeProject(t, c.Node(0), "shop")
	deployed(t, shop.up(services))
	for _, service := range []string{"web", "db"} {
		shop.prints(service, "echo "+service+" > /kept/word", "")
	}
	together := shop.programs()
	shop.awaitSecondCopies(2)
	if now := shop.programs(); now["web"].node != now["db"].node || !maps.Equal(now, together) {
		t.Fatalf("the new project: %v, and after its copy %v", together, now)
	}

	for _, n := range c.Up() {
		if n.Name == together["web"].node {
			n.PowerOff()
		}
	}
	shop.node = c.Up()[0]
	shop.takeOverAsStatusSays()
	if now := shop.programs(); now["web"].node != now["db"].node {
		t.Errorf("after the take-over: %v", now)
	}
	shop.prints("web", "cat /kept/word", "web")
	shop.prints("db", "cat /kept/word", "db")
}

type runningProgram struct {
	node string
	pid  int
}

// programs awaits that web and db run.
func (p volumeProject) programs() map[string]runningProgram {
	p.Helper()
	found := map[string]runningProgram{}
	Await(p.T, "the programs of "+p.system, smokeTimeout, func() error {
		status, err := p.node.API().Status(p.Context(), p.system, true)
		if err != nil {
			return err
		}
		for _, service := range []string{"web", "db"} {
			i := slices.IndexFunc(status.Instances, func(r api.Instance) bool { return r.Service == service && r.Phase == "active" && r.PID != 0 })
			if i < 0 {
				return fmt.Errorf("%s does not run", service)
			}
			found[service] = runningProgram{status.Instances[i].Node, status.Instances[i].PID}
		}
		return nil
	})
	return found
}

func (p volumeProject) awaitSecondCopies(stores int) {
	p.Helper()
	Await(p.T, "the second copies", 2*smokeTimeout, func() error {
		snaps, err := p.node.API().Snapshots(p.Context(), p.system, "")
		copied := slices.DeleteFunc(snaps, func(x api.Snapshot) bool { return len(x.Holders) != 2 })
		if err == nil && len(copied) != stores {
			return fmt.Errorf("%d stores have one", len(copied))
		}
		return err
	})
}

func (p volumeProject) takeOverAsStatusSays() {
	p.Helper()
	hint := regexp.MustCompile(`isonomia (restore [\w -]*--take-over)`)
	Await(p.T, "the take-over", smokeTimeout, func() error { // it is refused until the node is fenced
		status := p.cli("status")
		found := hint.FindStringSubmatch(status.Stdout + status.Stderr)
		if found == nil {
			return fmt.Errorf("status names no command: %s%s", status.Stdout, status.Stderr)
		}
		return p.cli(append(strings.Fields(found[1]), "--yes")...).Failure()
	})
}
