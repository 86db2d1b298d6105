package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// addSnapshots adds a snapshot of db for each word. Its first letter is the content. Then: ' incidental, + verified, - bad, ! pinned.
func addSnapshots(c *modeltest.Cluster, words string) {
	for word := range strings.FieldsSeq(words) {
		id := word[:1]
		key := c.Apply(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: id, Node: "id-n1",
			At: modeltest.Epoch, Incidental: strings.Contains(word, "'")}})[0].Value
		for mark, verdict := range map[string]state.SnapshotVerdict{"+": state.VerdictVerified, "-": state.VerdictBad} {
			if strings.Contains(word, mark) {
				c.Must(state.RecordVerification{Key: key, ID: id, Verification: state.Verification{Verdict: verdict, Node: "id-n1", At: modeltest.Epoch}})
			}
		}
		if strings.Contains(word, "!") {
			c.Must(state.PinSnapshot{Component: "default/db/process", Node: "id-n1", ID: id})
		}
	}
}

// keepTwo drops the surplus, and returns the contents that are left.
func keepTwo(c *modeltest.Cluster) (left string) {
	c.Must(state.DropSnapshots{Keys: snapshots.Surplus(c.S, "default", func(string) state.StatePolicy { return state.StatePolicy{Keep: 2} })})
	for _, snap := range c.S.ServiceSnapshots("default", "db") {
		left += snap.ID
	}
	return left
}

func TestRetention(t *testing.T) {
	t.Parallel()
	for taken, want := range map[string]string{
		"a b c d":         "cd",
		"a b x' b' y' a'": "abxya", // two restores
		"a b w' x' y' z'": "abyz",
		"a' a x' y' z'":   "ayz", // a person asked for what a move had saved
		"a b c- d- e-":    "abde",
		"a+ b+ c d e":     "bde",
		"a+ b+ c d x' a'": "bcdxa",
		"a- b c d":        "acd", // the last verdict
		"a! b c d":        "acd",
	} {
		c := modeltest.NewCluster(t, 1)
		c.Upgrade()
		c.Run(modeltest.Service("db", "state {}"))
		addSnapshots(c, taken)
		if first, again := keepTwo(c), keepTwo(c); first != want || again != want {
			t.Errorf("of %s it keeps %s, want %s", taken, keepTwo(c), want)
		}
	}
}

func TestRetentionKeepsWhatARollbackNeeds(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	for _, version := range []string{"1", "2", "3"} {
		c.Data = version // saved ahead of that version
		c.Run(strings.Replace(modeltest.Service("db", "state {}"), `"run"`, `"run`+version+`"`, 1))
	}
	addSnapshots(c, "a b c x' y' z'")
	if left := keepTwo(c); left != "3bcyz" {
		t.Errorf("it keeps %s", left)
	}
	if returns, _ := c.Back(2); len(returns) != 1 || returns[0].Snapshot != "3" {
		t.Errorf("the rollback restores %+v", returns)
	}
}
