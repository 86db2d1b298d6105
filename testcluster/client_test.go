//go:build linux

package testcluster

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	goclient "github.com/isonomia-mesh/isonomia/node/client"
)

// TestGoClient_Long: a program deploys a package, watches through the leader's death, and learns why an upgrade failed.
func TestGoClient_Long(t *testing.T) {
	c := real(t, 3)
	c.AwaitVoters(3)
	leader := c.WaitLeader()
	via := c.Node((slices.Index(c.Nodes(), leader) + 1) % 3)
	program := &goclient.Client{API: via.API(), CacheDir: t.TempDir()}
	deploy := func(version string, modes ...string) (api.DeployReply, error) {
		m := Model{Services: []Service{{Name: "web", Pin: []string{via.Name}, Version: version, Package: version, Modes: modes}}}
		loaded, err := goclient.Load(t.Context(), m.Write(t), goclient.LoadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		change, err := program.Upload(t.Context(), loaded, goclient.UploadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return program.Apply(t.Context(), change)
	}
	var last api.Status
	kill := sync.OnceFunc(leader.KillAgent)
	program.Progress.Status = func(ev api.WatchEvent) {
		kill()
		last = ev.Status
	}
	if _, err := deploy("1", "ready-after=1s"); err != nil || last.Services[0].Ready != 1 {
		t.Fatalf("%v, with %+v", err, last)
	}
	leader.Start()
	c.WaitLeader()
	if reply, err := deploy("1", "ready-after=1s"); err != nil || !reply.Unchanged {
		t.Errorf("again: %+v, %v", reply, err)
	}
	_, err := deploy("2", "fail")
	if failed, ok := errors.AsType[*goclient.ServiceError](err); !ok || failed.Service != "web" || api.CodeOf(err) != api.CodeRolledBack {
		t.Errorf("a version that fails: %v", err)
	}
	stop := &goclient.Change{Request: api.PlanRequest{Kind: api.KindStop, Services: []string{"web"}}}
	if _, err := program.Apply(t.Context(), stop); err != nil || last.Services[0].Condition != api.ConditionStopped {
		t.Errorf("stop: %v, with %+v", err, last)
	}
}
