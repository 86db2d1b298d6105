package content

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

func TestCollectNow(t *testing.T) {
	t.Parallel()
	s := stateOf("a")
	c := newStores(t, s)["a"]
	ids, names := map[string]string{}, map[string]string{}
	put := func(name string) string {
		id := treetest.Put(t, c.cfg.Objects, map[string]string{"own": name, "shared": "by all"})
		ids[name], names[id] = id, name
		return id
	}
	check := func(err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	collects := func(dryRun bool, want ...string) {
		t.Helper()
		found := c.CollectNow(t.Context(), dryRun)
		var got []string
		for _, p := range found.Unused {
			if got = append(got, strings.TrimSpace(string(p.Kind)+" "+names[p.ID])); p.Deleted == dryRun || p.Size == 0 {
				t.Errorf("dry run %t: %+v", dryRun, p)
			}
		}
		if slices.Sort(got); found.Error != "" || !slices.Equal(got, want) {
			t.Fatalf("found %q, want %q; error %q", got, want, found.Error)
		}
	}
	s.Instances = s.Instances.Set("a/2", state.Instance{InstanceSpec: specOf("a", put("running"))})
	s.Specs = s.Specs.Set("a/1", specOf("a", put("previous")))
	s.Builds = s.Builds.Set("1", state.BuildRecord{Output: put("built")}).Set("2", state.BuildRecord{Output: ids["previous"]})
	check(c.Unpack(t.Context(), ids["running"]))
	check(c.Unpack(t.Context(), ids["previous"]))
	put("planned")
	_, err := c.Hold(t.Context(), []byte(put("proposed elsewhere")))
	check(err)
	_, err = c.cfg.Objects.Put(snapshotstore.PlainNaming, []byte("of an interrupted upload"))
	check(err)
	c.cfg.Objects.UseKeys([32]byte{1})
	ofSnapshot, err := c.cfg.Objects.Put(snapshotstore.KeyedNaming, []byte("of a snapshot that is being taken"))
	check(err)
	c.cfg.Objects.Fence() // time passes
	c.BeginUpload("ann")
	put("uploading")

	c.cfg.Replica.(*replica).cutOff = true
	if found := c.CollectNow(t.Context(), false); found.Error == "" || len(found.Unused) > 0 {
		t.Errorf("without a quorum: %+v", found)
	}
	c.cfg.Replica.(*replica).cutOff = false
	for _, dryRun := range []bool{true, false} {
		collects(dryRun, "build-output built", "fragments", "package planned", "unpacked previous")
	}
	collects(false)
	c.EndUpload("ann")
	collects(false, "package uploading")
	for name, id := range ids {
		stays := slices.Contains([]string{"running", "previous", "proposed elsewhere"}, name)
		if c.has(t, id) != stays || exists(c.path(id)) != (name == "running") {
			t.Errorf("%s: stored %t, unpacked %t", name, c.has(t, id), exists(c.path(id)))
		}
	}
	_, err = c.cfg.Objects.Get(ofSnapshot)
	check(err)
}

func TestUploadsExpire(t *testing.T) {
	t.Parallel()
	u, now := newUploadTracker(), time.Now()
	u.begin("", 1, now) // a client of an earlier release
	u.end("")
	u.begin("ann", 2, now)
	u.begin("ann", 3, now.Add(time.Second))
	u.pinTrees([]string{"deployed", "refused"}, now)
	u.unpinCommittedTrees(&state.State{Specs: state.Table[state.InstanceSpec]{}.Set("a/1", specOf("a", "deployed"))})
	for _, step := range []struct {
		after  time.Duration
		since  snapshotstore.Moment
		pinned []string
	}{{time.Second, 1, []string{"refused"}}, {proposedPackagePinDuration, 1, nil}, {Grace, 2, nil}, {Grace + time.Second, 9, nil}} {
		if since, pinned := u.oldestUploadAndPinnedTrees(9, now.Add(step.after)); since != step.since || !slices.Equal(pinned, step.pinned) {
			t.Errorf("since %d, pinned %q; want %+v", since, pinned, step)
		}
	}
}
