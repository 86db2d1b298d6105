package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSummary(t *testing.T) {
	const cluster, broken, hung = modulePrefix + "testcluster", modulePrefix + "broken", modulePrefix + "hung"
	var events bytes.Buffer
	test := func(pkg, name string, outcome testAction, seconds float64, lines ...string) {
		all := []testEvent{{Action: started, Package: pkg, Test: name}}
		for _, line := range lines {
			all = append(all, testEvent{Action: output, Package: pkg, Test: name, Output: line + "\n"})
		}
		if outcome != unfinished {
			all = append(all, testEvent{Action: outcome, Package: pkg, Test: name, Elapsed: seconds})
		}
		for _, e := range all {
			testkit.Check(t, json.NewEncoder(&events).Encode(e))
		}
	}
	events.WriteString(`{"ImportPath":"broken","Action":"build-fail"}` + "\n")
	test(broken, "", failed, 0)
	test(cluster, "TestQuick", passed, 1)
	test(cluster, "TestQuick", passed, 2)
	test(cluster, "TestA", skipped, 0, "    a_test.go:7: runs in the soak")
	test(cluster, "TestB", skipped, 0, "    b_test.go:8: a remark", "    b_test.go:9: runs in the soak")
	test(cluster, "TestC", skipped, 0, "    c_test.go:1: needs runc")
	test(cluster, "TestLoss", failed, 30, `    loss_test.go:12: row "b" is gone`, "    logs.go:80: what happened:", "        n1 has died",
		"    usage.go:70: processor time: 4.5 s in 30 s", "    usage.go:70: processor time: 1.0 s in 9 s")
	test(cluster, "", failed, 31)
	test(hung, "TestWaits", unfinished, 0)
	test(hung, "", failed, 600)

	results, err := readResults(&events)
	testkit.Check(t, err)
	var got strings.Builder
	printTimes(&got, results)
	printSummary(&got, results)
	const want = `=== Slowest tests, in seconds
  30.0 testcluster TestLoss
   2.0 testcluster TestQuick
   1.0 testcluster TestQuick
=== Heaviest clusters, in seconds of processor time
   5.5 testcluster TestLoss
   1 skipped: needs runc
   2 skipped: runs in the soak
FAIL broken
FAIL testcluster TestLoss
    loss_test.go:12: row "b" is gone
FAIL hung TestWaits
    it was still running when its package ended
2 passed, 3 failed, 3 skipped
`
	if got.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &got, want)
	}
}
