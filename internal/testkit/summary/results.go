package main

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// A testAction is a kind of event that go test -json prints.
type testAction string

const (
	started testAction = "run"
	passed  testAction = "pass"
	failed  testAction = "fail"
	skipped testAction = "skip"
	output  testAction = "output"

	unfinished testAction = "" // the outcome of a test that did not end, as after a timeout
)

type testEvent struct {
	Action  testAction
	Package string
	Test    string
	Output  string
	Elapsed float64
}

// A testResult says how a test or a subtest ended. If its field test is empty, it describes a whole package.
type testResult struct {
	pkg, test        string
	outcome          testAction
	seconds          float64
	processorSeconds float64 // CPU time of the test's clusters
	place, message   string  // source position and text of the test's last log line
}

func (r *testResult) name() string { return strings.TrimSpace(r.pkg + " " + r.test) }

const modulePrefix = "github.com/isonomia-mesh/isonomia/"

var (
	logLinePattern       = regexp.MustCompile(`^ +(\w+\.go:\d+): (.*)`)
	processorTimePattern = regexp.MustCompile(`^processor time: ([0-9.]+) s`)
	// A test cluster logs these lines after its test has ended, so they say nothing about why the test ended.
	clusterReportPattern = regexp.MustCompile(`^(=== |processor time|what happened)`)
)

// readResults returns the results in the order in which the tests began.
func readResults(events io.Reader) ([]*testResult, error) {
	var all []*testResult
	running := map[[2]string]*testResult{}
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e testEvent
		if err := decoder.Decode(&e); err != nil {
			return nil, fmt.Errorf("read the events of go test: %w", err)
		}
		if e.Package == "" { // output of the compiler; the package then fails
			continue
		}
		key := [2]string{e.Package, e.Test}
		r := running[key]
		if r == nil || e.Action == started { // with -count, a test runs several times
			r = &testResult{pkg: strings.TrimPrefix(e.Package, modulePrefix), test: e.Test}
			running[key] = r
			all = append(all, r)
		}
		switch e.Action {
		case output:
			r.parseOutputLine(e.Output)
		case passed, failed, skipped:
			r.outcome = e.Action
			r.seconds = e.Elapsed
		}
	}
	return all, nil
}

func (r *testResult) parseOutputLine(line string) {
	match := logLinePattern.FindStringSubmatch(line)
	if match == nil {
		return
	}
	if used := processorTimePattern.FindStringSubmatch(match[2]); used != nil {
		seconds, _ := strconv.ParseFloat(used[1], 64) // the error is ignored, because the pattern admits only digits and points
		r.processorSeconds += seconds
	}
	if !clusterReportPattern.MatchString(match[2]) {
		r.place = match[1]
		r.message = match[2]
	}
}
