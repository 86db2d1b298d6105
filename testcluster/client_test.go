//go:build linux

package testcluster

import (
	"slices"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
	goclient "github.com/isonomia-mesh/isonomia/node/client"
)

// TestGoClient_Long: a program deploys a package, watches through the leader's death, and stops the service.
func TestGoClient_Long(t *testing.T) {
	c := real(t, 3)
	c.AwaitVoters(3)
	leader := c.WaitLeader()
	via := c.Node((slices.Index(c.Nodes(), leader) + 1) % 3)
	program := &goclient.Client{API: via.API(), CacheDir: t.TempDir()}
	deploy := func() (api.DeployReply, error) {
		m := Model{Services: []Service{{Name: "web", Pin: []string{via.Name}, Package: "1", Modes: []string{"ready-after=1s"}}}}
		loaded, err := goclient.Load(t.Context(), m.Write(t), goclient.LoadOptions{})
		succeeded(t, err)
		change, err := program.Upload(t.Context(), loaded, goclient.UploadOptions{})
		succeeded(t, err)
		return program.Apply(t.Context(), change)
	}
	var last api.Status
	kill := sync.OnceFunc(leader.KillAgent)
	program.Progress.Status = func(ev api.WatchEvent) {
		kill()
		last = ev.Status
	}
	if _, err := deploy(); err != nil || last.Services[0].Ready != 1 {
		t.Fatalf("%v, with %+v", err, last)
	}
	leader.Start()
	c.WaitLeader()
	if reply, err := deploy(); err != nil || !reply.Unchanged {
		t.Errorf("again: %+v, %v", reply, err)
	}
	stop := &goclient.Change{Request: api.PlanRequest{Kind: api.KindStop, Services: []string{"web"}}}
	if _, err := program.Apply(t.Context(), stop); err != nil || last.Services[0].Condition != api.ConditionStopped {
		t.Errorf("stop: %v, with %+v", err, last)
	}
}
