package server

import (
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLogsAreMergedByTimeAndNode(t *testing.T) {
	log := func(node string, seconds ...int64) logLines {
		var all []api.LogLine
		for _, s := range seconds {
			all = append(all, api.LogLine{Node: node, At: time.Unix(s, 0)})
		}
		return slices.Values(all)
	}
	merged := mergeLogs([]logLines{log("c", 1, 2, 7), log("d"), log("a", 2, 2, 5), log("b", 0, 6, 8, 9)})
	for tail, want := range map[int]string{0: "", 3: "cbb", 100: "bcaacabcbb"} {
		got := ""
		for _, l := range lastLines(merged, tail) {
			got += l.Node
		}
		if got != want {
			t.Errorf("tail %d: %q, want %q", tail, got, want)
		}
	}
}
