//go:build linux

package testcluster

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// awaitAnswersFrom waits until so many processes answer at the address. No request may fail meanwhile.
func (v *visited) awaitAnswersFrom(processes int) {
	v.t.Helper()
	url := "http://" + v.address() + "/stay" // its first line names the process
	Await(v.t, fmt.Sprint("answers from ", processes, " processes"), smokeTimeout, func() error {
		seen := map[string]int{}
		for range 40 {
			resp, err := v.from.HTTP(smokeTimeout).Get(url)
			succeeded(v.t, err)
			who, err := bufio.NewReader(resp.Body).ReadString('\n')
			if resp.Body.Close(); err != nil {
				v.t.Fatal(err)
			}
			seen[who]++
		}
		if len(seen) != processes {
			return fmt.Errorf("%v", seen)
		}
		return nil
	})
}

// TestPerNode_Long scales and updates siblings under load, and then kills one.
func TestPerNode_Long(t *testing.T) {
	c := real(t, 1)
	web := func(perNode int, version string) Model {
		return Model{Services: []Service{{Name: "web", Version: version, Extra: fmt.Sprintf("%s  per_node = %d\n", quick, perNode)}}}
	}
	v := visit(t, c.Node(0), web(2, "1"))
	pids := func() (byIndex []int) {
		for _, in := range v.status().Instances {
			byIndex = append(byIndex, in.PID)
		}
		return byIndex
	}
	first := pids()
	v.deploy(web(3, "1"), ExitDone)
	v.awaitAnswersFrom(3)
	if now := pids(); !slices.Equal(now[:2], first) {
		t.Errorf("with one more, %v became %v", first, now)
	}
	v.deploy(web(2, "2"), ExitDone)
	v.awaitAnswersFrom(2)
	v.undisturbed()

	before := pids()
	second := []string{"exec", "web", "--system", "web", "--index", "1", "--", "sh", "-c"}
	if r := cli(t, v.from, append(second, "echo $ISONOMIA_INDEX $VERSION")...); strings.TrimSpace(r.Stdout) != "1 2" {
		t.Errorf("exec: %q %s", r.Stdout, r.Stderr)
	}
	cli(t, v.from, append(second, fmt.Sprint("kill -9 ", before[1]))...)
	Await(t, "its end", smokeTimeout, func() error {
		if now := pids(); now[1] == before[1] {
			return fmt.Errorf("%v run", now)
		}
		return nil
	})
	v.awaitAnswersFrom(2)
	if now := pids(); now[0] != before[0] {
		t.Errorf("after a crash, %v became %v", before, now)
	}
}
