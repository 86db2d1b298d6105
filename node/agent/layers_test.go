package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestDeletingALayerIsRetried(t *testing.T) {
	s, dir, woken := modeltest.NewCluster(t, 1).S, t.TempDir(), make(chan struct{}, 1)
	i := &instances{cfg: Config{Node: "id-n1", Dir: dir, Log: slog.New(slog.DiscardHandler)}, dir: paths(dir), hostPaths: &hostpath.Creator{Record: hostpath.RecordIn(dir)},
		wake: func() { woken <- struct{}{} }}
	busy := filepath.Join(i.dir.writableLayersDir(), obsoleteLayerPrefix+"x", "busy")
	succeeds(t, os.MkdirAll(busy, 0o700))
	succeeds(t, os.MkdirAll(filepath.Join(i.dir.writableLayersDir(), "shop.web.1", "upper"), 0o700))
	succeeds(t, os.MkdirAll(i.dir.state("shop", "web"), 0o700))
	testkit.MountTmpfs(t, busy, "size=1m")
	if listed := append(i.measureLayers(t.Context(), s), i.allDataDirs(s)...); len(listed) > 0 {
		t.Errorf("a container that is gone is listed: %+v", listed)
	}
	i.updateLayersAndMounts(s)
	select {
	case <-woken:
	case <-time.After(time.Minute):
		t.Fatal("the loop is not woken after the failure")
	}
	succeeds(t, unix.Unmount(busy, unix.MNT_DETACH))
	i.updateLayersAndMounts(s)
	testkit.Await(t, time.Minute, "the deletion, without a change of State", func() string {
		if left := i.unwantedLayers(s); len(left) > 0 {
			return left[0] + " is left"
		}
		return ""
	})
}

func TestHostPathOfAnUndeployedServiceIsMeasured(t *testing.T) {
	s := modeltest.NewCluster(t, 1).S
	s.Custody = s.Custody.Set(state.CustodyKey("shop", "photos", types.Volume), state.Custody{Node: "id-n1"})
	s.Policies = s.Policies.Set("shop/photos", state.StatePolicy{HostPath: "/srv/photos", Former: true})
	i := &instances{cfg: Config{Node: "id-n1"}}
	if got := i.hostPathsOf(s); len(got) != 1 || got[0].Path != "/srv/photos" {
		t.Errorf("%+v", got)
	}
}
